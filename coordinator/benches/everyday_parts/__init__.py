"""The modules of `everyday.py`. They run the programs, return CPU times, and write only temporary files."""
