// A server that speaks only HTTP/2. The path says what to answer. Prints its port, and its errors to standard error.
// node http2_server.mjs CERTIFICATE KEY

import { readFileSync } from "node:fs";
import { createSecureServer } from "node:http2";
import { buffer } from "node:stream/consumers";
import { gzipSync } from "node:zlib";

const [cert, key] = process.argv.slice(2).map((path) => readFileSync(path));
const server = createSecureServer({ cert, key }, async (request, response) => {
  const [, what, code] = request.url.split("/");
  switch (what) {
    case "code":
      return response.writeHead(Number(code)).end(`said ${request.url}`);
    case "moved":
      return response.writeHead(302, { location: `https://${request.authority}/app/../code/200` }).end("moved");
    case "big":
      return response.end(Array.from({ length: 100_000 }, (_, number) => number).join("\n"));
    case "gzip":
      return response.writeHead(200, { "content-encoding": "gzip" }).end(gzipSync("unpacked"));
    case "hints":
      response.writeEarlyHints({ link: "</a.css>; rel=preload" });
      return response.end("late");
    case "goaway":
      request.stream.session.goaway();
      return setImmediate(() => response.end("last"));
    case "echo":
      return response.end([request.method, request.authority, request.headers["x-key"], (await buffer(request)).length].join(" "));
    case "hangs":
      return response.write("abc");
  }
});
server.on("sessionError", (error) => console.error(error));
server.listen(0, "127.0.0.1", () => console.log(String(server.address().port)));
