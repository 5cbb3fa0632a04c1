"""The failover rules: which node holds a floating address, and why never two do. Pure: no socket, no clock, no thread.

A node needs a *lease* to hold a floating address. It asks the *voters* for a lease of one term T, renews it every 2/5 T or
sooner, and stops answering when it expires. Published basis: PaxosLease (Trencseni, Gazso, Reinhardt: "diskless Paxos for
leases", arXiv 1209.4187), without its ballots, which a lease that is requested repeatedly does not need; pre-vote and
check-quorum as in Raft (Ongaro's thesis, sections 6.2 and 9.6), to avoid needless elections.

Safety, in four rules
    1. A voter never has two valid grants for one address: it grants to B only once its grant to A has expired on its own
       clock, or A has released it.                                                       (`voter.Voter.conflicting_grant`)
    2. A voter counts its grant from *receiving* the claim, for T and the drift margin. A holder counts its lease from
       *sending* the claim, for T. Receiving comes after sending, and two clocks differ by less than the margin within T: so
       the holder's lease ends before any voter of its majority may grant to another node.
                                                    (`voter.Voter.grant_end_ns`, `candidacy.Candidacy.entitled_until_ns`)
    3. Two majorities share a voter. So two nodes never hold an address together. Successive configurations differ by at most
       one voter, so that their majorities share one as well; and a voter refuses claims from an older configuration than
       its own.                                                                         (`configuration_step.check_step`)
    4. A voter that restarts has forgotten its grants: it grants nothing until every grant that it may have made has
       expired.                                                                                 (`voter.quarantine_ns`)

For releases: a holder stops answering before it sends the release (`leaving.Leaving.silence_then_release`), and after that
no grant of an earlier claim counts, however late it arrives.

Safety needs nothing else: packets may be lost, repeated or out of order, and there are no synchronised clocks and no disk.
Each claim has a number, each grant contains it, and the holder looks up *its own* sending time of that number.

For liveness only: the first in rank does not wait (`ranking`); a candidate asks before it claims, so that one that is cut
off from the holder alone does not interfere; a voter ignores claims that are older than the latest it received.

There is one exception, which the user has to choose: with two voters and `quorum.two_node = "gateway"` the gateway counts as
a third voter while the other one is silent. It answers every node, so rule 1 does not hold for it: if the link between the
two is cut while both reach the gateway, both hold the address. A witness avoids this.

Reading order: `voter`, `ballot`, `claims`, `candidacy`, `lease`, `leaving`, `member`; `ranking`, `succession`,
`renewal_schedule`, `handover`, `handover_triggers`, `previous_holder`, `effects` and `event_text` as needed.
`docs/project/protocol.md` has more detail.
"""
