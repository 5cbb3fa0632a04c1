"""Downloads, the cache of images, image formats, block devices and boot partitions."""
