"""Takes the source of an app off the node that built it, once the app may no longer run there."""

from __future__ import annotations

from collections.abc import Iterator

from picluster.core.frozen import frozen_dataclass
from picluster.core.node_stores import BUILD_CACHE
from picluster.provision.facts import Facts, FactsQuery
from picluster.provision.plan import Change
from picluster.provision.remote.steps.stores import DeleteStores
from picluster.services.builds.protocol import name_context


@frozen_dataclass
class BuildCache:
    """Podman cannot tell whose an intermediate layer or a cache mount is, so the whole cache goes."""

    part: str
    images: tuple[str, ...]
    """The images of the containers that may run on the node."""

    @property
    def question(self) -> FactsQuery:
        return FactsQuery()

    def plan_changes(self, facts: Facts) -> Iterator[Change]:
        if facts.build_contexts - set(map(name_context, self.images)):
            reason = "has source that is no longer needed here, and is emptied"
            yield Change(self.part, "build cache", reason, (DeleteStores((BUILD_CACHE,)),))
