"""What makes a node unfit, and for which addresses."""

from picluster.failover.fitness import Fitness


def test_a_node_is_unfit_with_a_problem_or_with_obstacles_for_all_its_addresses():
    fitness = Fitness()
    fitness.set_addresses(["web", "dns"])
    assert (fitness.fit, fitness.note) == (True, "")
    fitness.set_obstacles({"web": "eth0 has no link", "other": "is not its own"})
    assert (fitness.fit, fitness.note) == (True, "cannot hold web: eth0 has no link")
    fitness.set_obstacles({"web": "eth0 has no link", "dns": "eth0 has no link"})
    assert (fitness.fit, fitness.note) == (False, "eth0 has no link")
    fitness.set_obstacles({})
    fitness.set_problem("rights", "no rights")
    assert (fitness.fit, fitness.note) == (False, "no rights")
    fitness.set_problem("rights", "")
    assert fitness.fit


def test_an_obstacle_ends_when_the_node_is_no_candidate_any_more():
    fitness = Fitness()
    fitness.set_addresses(["web", "dns"])
    fitness.set_obstacles({"web": "eth0 has no link"})
    fitness.set_addresses(["dns"])
    assert (fitness.obstacles, fitness.fit) == ({}, True)
