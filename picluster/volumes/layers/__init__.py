"""What the replicator knows about the layers of containers. `picluster.services.layers.places` describes them."""
