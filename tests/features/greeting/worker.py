from picluster.agent.companion.workers import Part, Worker
from tests.features.greeting.inventory import Greeting


def threads(place, _watch):
    yield Part("greeting", lambda: print(place.inventory.setting(Greeting).text))


PART = Worker(threads)
