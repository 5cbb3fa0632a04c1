from picluster.cli.feature_verbs import Verbs

PART = Verbs(after="logs", lines={"greet": "say hello"})
