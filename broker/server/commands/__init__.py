"""Commands that run or repair a server. `clients/cli.py` lists them and imports each when it is used."""
