"""What every package uses: values, texts, the interfaces of the operating system, and terminal output."""
