// Prints the error that a client without the trait `TLS` gets for an endpoint that needs it.

import EtcdClient

let client = try Client(ClientConfiguration(endpoints: ["https://127.0.0.1:1"]))
do { try await client.put("key", "value") } catch { print(error) }
client.close()
