"""Public certificates, which lego gets by the DNS challenge of ACME (docs/guides/certificates.md).

`[certificates]` adds the service `certificates`, which runs on all members. These exchange what they know, so each has the
newest certificate and all recent attempts. Only the holder of the reverse proxy's address runs lego.
"""
