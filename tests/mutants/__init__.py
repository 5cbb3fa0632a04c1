"""Mutation tests: small mistakes are put into the code on purpose, and the tests have to notice them.

    make mutants                                             a sample of each package
    make mutants ARGS="failover/wire --each 50 --seed 2"     another sample of one folder
    make mutants ARGS="jobs/slots.py --each 99 --quick"      one file against its nearest tests, while you write them
    make mutants ARGS="--since main"                         only the lines that have changed

A *survivor* has run, and no test has failed: an assertion is missing, nobody needs the code, or the change makes no
difference. Code that is *not reached* has no fast test nearby. It is listed apart, and does not count towards the rate.
The run fails only if it could not measure, whatever the rate is.
"""
