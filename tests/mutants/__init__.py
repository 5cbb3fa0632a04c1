"""Mutation tests: small mistakes are put into the code on purpose, and the tests have to notice them.

    make mutants                                         a sample of each target in `targets.py`
    make mutants ARGS="doctor wire --each 50 --seed 2"   another sample of two of them
    make mutants ARGS="jobs/slots.py --each 99 --quick"  one file against its quick tests, while you write them
    make mutants ARGS="--since main"                     only the lines that have changed

A mutant that no test notices is a test that is missing, code that nobody needs, or a change that makes no difference.
In doubt a mutant counts as not noticed. The run fails only if it could not measure, whatever the rate is.

Migration and the old address are among the least well covered targets.
"""
