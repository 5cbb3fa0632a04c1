"""The login by which a new controller gets the files of a lost one from a Pi."""
