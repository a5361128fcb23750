// node node.js LIBRARY HOST PORT [NAME]: a stock cluster client, as described in ../test_clients.py.
const readline = require("node:readline");

const [library, host, port, name] = process.argv.slice(2);

async function connect() {
  if (library === "ioredis") {
    const options = name ? { redisOptions: { connectionName: name } } : undefined;
    const client = new (require(library).Cluster)([{ host, port: Number(port) }], options);
    client.on("error", (error) => console.error(error.message));
    return (words) => client.call(...words);
  }
  const rootNodes = [{ url: `redis://${host}:${port}` }];
  const client = require(library).createCluster({ rootNodes, defaults: name ? { name } : undefined });
  await client.on("error", (error) => console.error(error.message)).connect();
  return (words) => client.sendCommand(words[1], false, words);
}

(async () => {
  const call = await connect();
  for await (const line of readline.createInterface({ input: process.stdin })) {
    console.log(await call(line.split(" ")).then(String, (error) => `error: ${error.message}`));
  }
  process.exit(0);
})();
