// Registers, finds and watches a service, or watches a key. It needs the directory that `rostra proto proto` writes.
//
//   node discover.js register NAME PORT | find NAME | watch NAME | key KEY
//
// It reads CONSUL_GRPC_ADDR and CONSUL_HTTP_TOKEN. With CONSUL_CACERT, it uses TLS.
const fs = require("node:fs");
const net = require("node:net");
const tls = require("node:tls");
const grpc = require("@grpc/grpc-js");
const loader = require("@grpc/proto-loader");

const files = ["agent", "catalog", "keys"].map((name) => `rostra/v1/${name}.proto`);
const { v1 } = grpc.loadPackageDefinition(loader.loadSync(files, { includeDirs: ["proto"], defaults: true })).rostra;

const { CONSUL_GRPC_ADDR, CONSUL_HTTP_TOKEN, CONSUL_CACERT } = process.env;
const address = CONSUL_GRPC_ADDR || "127.0.0.1:8502";
const host = address.replace(/:\d+$/, "").replace(/^\[|\]$/g, "");
// Node.js refuses an IP address as the TLS server name. So send another name, and check the certificate against the real host.
const serverName = CONSUL_CACERT && net.isIP(host) ? { "grpc.ssl_target_name_override": "localhost" } : {};
const verify = { checkServerIdentity: (_name, certificate) => tls.checkServerIdentity(host, certificate) };
const security = CONSUL_CACERT
  ? grpc.credentials.createSsl(fs.readFileSync(CONSUL_CACERT), null, null, verify)
  : grpc.credentials.createInsecure();
// Without pings, a watch on a frozen or unreachable agent never fails.
const pings = { "grpc.keepalive_time_ms": 10_000, "grpc.keepalive_timeout_ms": 5000 };
const connect = (Service) => new Service(address, security, { ...pings, ...serverName });
const token = new grpc.Metadata();
token.set("x-consul-token", CONSUL_HTTP_TOKEN || "");

function fail(message) {
  console.error(message);
  process.exit(1);
}

function call(client, method, request, take) {
  client[method](request, token, { deadline: Date.now() + 30_000 }, (error, answer) => (error ? fail(error.message) : take(answer)));
}

// Starts a watch again while the agent is away or busy. Other errors, such as a deleted token, end the program.
// `take` gets the messages of one list or change: a long one comes in several.
function keepOpen(client, method, request, take) {
  const messages = [];
  client[method](request, token).on("data", (message) => {
    messages.push(message);
    if (!message.more) take(messages.splice(0));
  }).on("error", (error) => {
    if (![grpc.status.UNAVAILABLE, grpc.status.RESOURCE_EXHAUSTED, grpc.status.INTERNAL].includes(error.code)) fail(error.message);
    console.log("trying again:", error.details);
    setTimeout(keepOpen, 1000, client, method, request, take);
  });
}

// Reads a list in pages, so that it may have any length. `take` gets all pages.
function list(client, method, request, take, pages = []) {
  call(client, method, { ...request, paged: true }, (page) => {
    pages.push(page);
    if (page.next) list(client, method, { ...request, after: page.next }, take, pages);
    else take(pages);
  });
}

const [command, name, port] = process.argv.slice(2);
const healthy = { service: name, passingOnly: true, withoutCheckOutputs: true };

function show(messages) {
  const instances = messages.flatMap((message) => message.instances);
  console.log([`${name}:`, ...instances.map(({ node, service }) => `${service.address || node.address}:${service.port}`)].join(" "));
}

if (command === "register" && port) {
  const service = { id: `${name}-${port}`, name, port: Number(port) };
  call(connect(v1.AgentService), "RegisterService", { service }, (answer) => console.log("registered", answer.serviceId));
} else if (command === "find" && name) {
  list(connect(v1.CatalogService), "ListServiceInstances", healthy, show);
} else if (command === "watch" && name) {
  keepOpen(connect(v1.CatalogService), "WatchServiceInstances", { ...healthy, inParts: true }, show);
} else if (command === "key" && name) {
  // A key is bytes. Without Buffer.from, the library would read the text as Base64.
  keepOpen(connect(v1.KeyValueService), "WatchKeys", { key: Buffer.from(name) }, ([{ changed }]) => {
    console.log(changed.length ? `${name} = ${changed[0].value}` : `${name} does not exist`);
  });
} else {
  fail("usage: node discover.js register NAME PORT | find NAME | watch NAME | key KEY");
}
