// Runs aedes on a free port of the loopback interface, and prints the port.
import { createServer } from "node:net";
import { Aedes } from "aedes";

const aedes = await Aedes.createBroker();
// MQTT 3.1.1 has no way to refuse a message, so aedes closes the connection.
aedes.authorizePublish = (_client, packet, done) =>
  done(packet.payload.includes("poison") ? new Error("refused") : null);
const server = createServer(aedes.handle).listen(0, "127.0.0.1", () => console.log(server.address().port));
