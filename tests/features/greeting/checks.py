from picluster.monitoring.doctor.checks import Check, Checks
from picluster.monitoring.doctor.findings import good

PART = Checks((Check("greeting", "boards", "who is greeted feels at home", lambda _evidence: [good("hello")]),))
