"""The commands that create and change a cluster: `new`, `up`, `upgrade`, `node`, `key`, `move` and others."""
