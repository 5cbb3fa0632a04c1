"""What an owner gets who changes no setting."""
