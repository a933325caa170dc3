// Uses a store through the library etcd3, which opens one stream for each lease. The argument is its address.

const assert = require("node:assert/strict");
const { Etcd3 } = require("etcd3");

const LEASES = 150;

async function main() {
  const client = new Etcd3({ hosts: process.argv[2] });
  const watcher = await client.watch().prefix("services/").create();
  let deleted = 0;
  const allDeleted = new Promise((resolve) => watcher.on("delete", () => ++deleted === LEASES && resolve()));
  const leases = Array.from({ length: LEASES }, () => client.lease(10));
  for (const [number, lease] of leases.entries()) {
    await lease.put(`services/${number}`).value("up");
  }
  assert.equal(await client.getAll().prefix("services/").count(), LEASES);

  await Promise.all(Array.from({ length: 2000 }, (_, number) => client.put(`burst/${number}`).value("v").exec()));
  assert.equal((await client.delete().prefix("burst/")).deleted, "2000");
  assert.equal(await client.lock("lock").do(() => client.get("services/0").string()), "up");

  await Promise.all(leases.map((lease) => lease.revoke()));
  await allDeleted;
  await watcher.cancel();
  client.close();
}

main();
