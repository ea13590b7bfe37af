"""The adapter for aetcd, which uses grpcio. ../probe.ts describes its protocol."""

import asyncio
import os
import sys

import aetcd

env = os.environ
ttl = int(env["TTL_SECONDS"])
tasks = set()


def report(*words):
    print(*(" ".join(str(word).split()) for word in words), flush=True)


def start(coroutine):
    task = asyncio.create_task(coroutine)
    tasks.add(task)
    task.add_done_callback(tasks.discard)


async def follow(key, events):
    try:
        async for event in events:
            report("event", key, event.kv.mod_revision)
        report("ended", key)
    except Exception as error:
        report("ended", key, repr(error))


async def renew(lock):
    """The library leaves renewals to the application, which retries until the server reports the lease as expired."""
    while True:
        try:
            if (await lock.refresh()).TTL <= 0:
                return report("lost the lease has expired")
            await asyncio.sleep(ttl / 3)
        except Exception:
            await asyncio.sleep(0.5)


async def call(client, method, call_id):
    try:
        if method == "put":
            await client.put(env["OWN_KEY"].encode(), b"value")
            report("ok", call_id, 0)
        else:
            report("ok", call_id, (await client.get(env["BUSY_KEY"].encode())).mod_revision)
    except Exception as error:
        report("failed", call_id, repr(error))


async def main():
    host, port = env["ENDPOINTS"].split(":")
    user = {"username": "root", "password": env["PASSWORD"]} if env["PASSWORD"] else {}
    client = aetcd.Client(host, int(port), timeout=int(env["TIMEOUT_SECONDS"]), **user)
    await client.connect()
    lock = client.lock(env["LOCK"].encode(), ttl)
    await lock.acquire()
    start(renew(lock))
    for key in env["QUIET_KEY"], env["BUSY_KEY"]:
        start(follow(key, await client.watch(key.encode())))
    report("ready")
    while line := await asyncio.to_thread(sys.stdin.readline):
        start(call(client, *line.split()))
    os._exit(0)


asyncio.run(main())
