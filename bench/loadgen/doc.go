// Package loadgen puts load on a key-value store and measures it. It is used by `konsul bench`
// and by the comparisons in bench/, which implement Target for other stores and measure them
// with the same loop.
//
// # Measurement
//
// A closed loop: each of N clients has one Worker, and sends its next
// operation after the previous response. So throughput depends on latency, and a stall of the
// store shows as one slow operation per client, not as the many that an open arrival process
// would have queued. Compare only runs with the same number of clients. An operation counts if
// it started after the warm-up and before the end; the run waits for the last of them.
// Latencies are of successful operations, in HdrHistograms with three significant digits;
// failures are counted by code.
//
// The seed, the client's number and the workload alone determine which operations a client
// sends.
//
// A batch counts as one operation with one latency, however many keys it writes.
//
// # Watches
//
// The watch workload has Config.Writers clients in that loop, and Config.Clients watchers of
// package client, which are connected before the first write. Every value begins with a stamp
// (stamp.go): the run, the writer, the number of the write, the time it was sent. A writer's
// numbers must arrive in order and without a gap, so a watcher keeps one number per writer and
// detects lost, duplicate and reordered events under any load. After the writers end, a last
// write marks the end. A watcher that receives it has received all earlier events, so that no
// waiting time is needed and a missing event is certainly lost. Failed writes may arrive at any
// time or never, but not twice. A watch that ends with ErrReset or ErrCompacted starts again at
// the current index; the events in between count as skipped, not as missing.
//
// Delivery is the time from just before a write is sent until a watcher has its event. It does
// not start at the acknowledgement, because the event may arrive earlier.
//
// # Two clients
//
// With HTTPTarget.Client, all workers share the official Go client. That measures what an
// application gets, including the CPU time of the client.
//
// Without it, each operation is one HTTP request on the worker's own connection. That measures the
// servers, so the generator takes as little of their CPU as it can. The client of net/http passes
// each request through two goroutines of the connection. HTTPWorker sends a request with one system
// call, and net/http only reads the response, in the same goroutine. HTTPTarget.Connection selects
// a connection for each request instead, or HTTP/2 with the client of net/http.
//
// # Trade-offs
//
// One clock reading per operation, shared by its end and the start of the next, so the
// generator's own work (choosing a key) counts as latency: well under a microsecond.
// Every client has its own histograms (about 150 KiB each) instead of a shared one with
// locks. HTTPWorker enforces an operation's time limit to within half of it, because arming
// a timer for each would cost as much as the request.
//
// Watchers read with net/http and decode JSON, as consumers do, and share the CPU: with many of
// them delivery measures the generator as well. Package client drops events that the server
// sends again for the same position of the log, so the checks cover the events that a consumer
// receives, not every byte on the wire.
//
// This package is not meant for other modules: its API may change in any release.
package loadgen
