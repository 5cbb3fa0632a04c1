from picluster.provision.needs import Needs
from picluster.provision.resources import TextFile
from tests.features.greeting.inventory import Greeting


def packages(_scene):
    yield "figlet"


def files(scene):
    yield TextFile("agent", "/etc/greeting", scene.inventory.setting(Greeting).text.encode())


PART = Needs(packages, files)
