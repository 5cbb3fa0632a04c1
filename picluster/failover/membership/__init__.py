"""Which peers are alive: one link to each peer, whose state depends only on sealed datagrams from that peer.

mDNS only suggests endpoints. Whether a peer is alive, its endpoint and the run of its agent follow from its own datagrams.
This information is for users and for the order among candidates. No lease depends on it.
"""
