"""A web shop for `gunicorn --preload`, whose workers inherit a client that has been used. It reads `KV_ADDR`."""

from flask import Flask
from kv_client import Client, Error

strong = Client.from_env().strong()
strong.put("shop/started", "yes")

app = Flask(__name__)


@app.put("/orders/<number>")
def store_order(number):
    try:
        strong.put(f"orders/{number}", number)
    except Error as error:
        return str(error), 503
    return "confirmed"
