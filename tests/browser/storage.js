/** Looks into the storage in which the page keeps a visitor's work, and damages it. */

/** The values in one store, by their ids. With `replacements`, it first stores these. */
function accessStore(page, name, replacements = {}) {
  return page.evaluate(
    async ([name, replacements]) => {
      const resultOf = (request) =>
        new Promise((resolve, reject) =>
          Object.assign(request, { onsuccess: () => resolve(request.result), onerror: () => reject(request.error) }),
        );
      // Opening a database would create it, without its stores.
      const databases = origin === 'null' ? [] : await indexedDB.databases();
      if (!databases.some((database) => database.name === 'kv-work')) return {};

      const database = await resultOf(indexedDB.open('kv-work'));
      const store = database.transaction(name, 'readwrite').objectStore(name);
      for (const [id, value] of Object.entries(replacements)) store.put(value, id);
      const [ids, values] = await Promise.all([resultOf(store.getAllKeys()), resultOf(store.getAll())]);
      database.close();
      return Object.fromEntries(ids.map((id, index) => [id, values[index]]));
    },
    [name, replacements],
  );
}

export async function storedEntries(page) {
  return Object.values(await accessStore(page, 'entries'));
}

/** Replaces each value of a store with what `change` makes of it. */
export async function changeStored(page, name, change) {
  const stored = Object.entries(await accessStore(page, name));
  await accessStore(page, name, Object.fromEntries(stored.map(([id, value]) => [id, change(value)])));
}
