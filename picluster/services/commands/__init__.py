"""The commands for installed services. `picluster.controller.commands.services` lists those of that verb."""
