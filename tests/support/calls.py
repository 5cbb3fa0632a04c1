"""Both ends of a call to a node, without SSH and without a process."""

import json

from picluster.core.model.serialization import from_plain, to_plain
from picluster.provision.remote.failure import Failure
from picluster.provision.remote.program import run_call
from picluster.provision.steps import Step


def name_called(request):
    """The name of the function that a request calls."""
    return request["function"].partition(":")[2]


def answer_with(value):
    """The answers of a node whose function returns this value."""
    return [{"kind": "result", "value": json.loads(json.dumps(to_plain(value)))}]


def answer_directly(node, request):
    """The answers of the real function, which runs in this process."""
    try:
        return answer_with(run_call(node, json.loads(json.dumps(request))))
    except Failure as failure:
        return [{"kind": "failed", "error": str(failure)}]


def read_steps(request):
    """The steps that a request applies."""
    return from_plain(list[Step], request["arguments"]["steps"])
