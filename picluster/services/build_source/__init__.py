"""The input of a build, as the owner's computer has it: the Dockerfile, the files of the context, and their digest."""
