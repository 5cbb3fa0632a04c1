"""The procedures that commands share."""
