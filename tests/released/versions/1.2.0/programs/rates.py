"""Rates over the hour up to each key's newest point, and sums over intervals that include their end."""

from pathlib import Path

from fastapi import FastAPI
from fastapi.testclient import TestClient

from triplewire.broker.asgi import create_app

Path("rates.toml").write_text("""
[store]
data = "rates"
[history.levels]
query = "SELECT * { ?reading <urn:gauge> ?gauge ; <urn:at> ?at ; <urn:level> ?level }"
key = "gauge"
time = "at"
value = "level"
""")
broker = create_app("rates.toml")
app = FastAPI(lifespan=broker.lifespan)
app.mount("/tw", broker)

with TestClient(app, base_url="http://127.0.0.1") as client:
    table = "?key\t?time\t?value\n"
    for gauge, first_hour, step in (("east", 8, 0.1), ("west", 9, 2)):
        for number in range(5):
            time = f"2026-01-05T{first_hour + number // 2:02}:{number % 2 * 30:02}:00Z"
            table += f'"{gauge}"\t"{time}"^^<http://www.w3.org/2001/XMLSchema#dateTime>\t{number * step:.1f}\n'
    client.post("/tw/history/levels", content=table, headers={"Content-Type": "text/tab-separated-values"})

    for parameters in ("from=newest-1h&aggregates=rate", "every=1h&closed=end&aggregates=sum"):
        print(client.get(f"/tw/history/levels?{parameters}", headers={"Accept": "text/csv"}).text)
