"""Certificates for the sites of the house (docs/guides/certificates.md).

`domains` knows which names the house may certify, `renewal` decides which certificates are made, `devices` and `page` tell
how a phone or laptop gets the root certificate. `picluster.sites.system` has the rest: keys in `certificate_authority`,
files in `site_certificates`.
"""
