// Package wire has the requests and responses of Konsul's HTTP API, as docs/http-api.md
// defines them. The server and the client share these types. It imports only the standard library.
package wire

import "time"

// ClusterHeader is the header with the id of a cluster. A response has it beside its index. A
// request that has it fails with the code reset in any other cluster.
const ClusterHeader = "X-Konsul-Cluster"

// DefaultWait is how long a blocking read waits by default. It is below the 60 s of silence after
// which nginx and many other proxies give up, and mark the node as failed.
const DefaultWait = 50 * time.Second
