"""One section `[services.NAME]`: how it is read, checked and written, and the service that it stands for."""
