// follow calls show with a Map of the keys below a prefix: first the present ones, then after each
// write. It is for a web page:
//
//   follow('/watch?state=true&prefix=app/', keys => console.log(keys.get('app/color')));
function follow(url, show) {
  const keys = new Map();
  const source = new EventSource(url);

  // An EventSource reconnects by itself, but not after a proxy's 502 or while its node hangs.
  const reopen = () => {
    source.close();
    follow(url, show);
  };
  let silence = setTimeout(reopen, 10_000);

  for (const type of ['reset', 'put', 'delete', 'synced', 'alive']) {
    source.addEventListener(type, event => {
      clearTimeout(silence);
      silence = setTimeout(reopen, 10_000);
      const data = JSON.parse(event.data);
      if (type === 'reset') keys.clear();
      if (type === 'put') keys.set(data.key, data.value); // in base64 if data.encoding says so
      if (type === 'delete') keys.delete(data.key);
      if (data.last) show(new Map(keys)); // before this event, keys may have half a transaction
    });
  }
}
