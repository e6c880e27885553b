// Package client is the Go client of Konsul, a clustered key-value store with services,
// sessions and locks.
//
//	c, err := client.NewFromEnv()
//	put, err := c.Put(ctx, "app/config", []byte("on"))
//	entry, err := c.Get(ctx, "app/config")
//
// [NewFromEnv] takes the addresses, the token and the TLS settings from the variables of the konsul
// command, such as KONSUL_HTTP_ADDR. [New] takes them from the program:
//
//	c, err := client.New(client.Config{Addresses: []string{"127.0.0.1:8501", "127.0.0.1:8502"}})
//
// Create one client and share it between goroutines. It moves to another node when one fails.
//
// This is the reference. For complete programs, begin with the guide:
// https://github.com/neogan74/konsul/blob/main/docs/go.md
//
// # Keys and values
//
// Keys and values are arbitrary bytes. Do not escape a key: the client does that, so "a//b", "../x"
// and "%2F" are stored unchanged.
//
// [Client.Add] changes a counter atomically, and [Client.Txn] several keys.
//
// [Client.WatchKey] yields the value of one key, and [Client.WatchPrefix] all keys of a prefix, now
// and after changes. [Client.Watch] yields every change, with the events of one index together.
// Neither a watch nor a list ever shows a part of a transaction.
//
// # Services
//
// [Client.KeepAlive] registers an instance of a service and keeps it registered; [Client.Service]
// reads the instances, [Client.WatchService] yields them after each change. Register, Heartbeat and
// Deregister are the single steps. An instance never expires before its TTL has passed.
//
// # Sessions, locks and leaders
//
// [Client.Lock] waits for a key, holds it, and reports when it is lost. For a leader election every
// candidate locks the same key, and the holder leads until the lock is lost (see the example of
// Lock). The key's value can name the leader for others, which use [Client.WatchKey].
//
// A lock cannot stop a process that was paused for longer than its TTL and continues. So change
// Konsul's keys in a transaction with [Lock.Guard], which writes nothing once the lock is lost:
//
//	result, err := c.Txn().If(lock.Guard()).Then(client.OpSet("report", report)).Commit(ctx)
//	if err == nil && !result.Succeeded {
//		err = lock.Err()
//	}
//
// Send the fencing token, Lock.Index, with every change of another system, and let that system
// refuse tokens that are smaller than the largest it has seen.
//
// # Errors
//
// Errors of the server are of type [*Error]. Compare them with the sentinels of this package with
// errors.Is, or use the helpers ([IsNotFound], [IsCASConflict], ...).
//
// # Retries
//
// The client retries reads, heartbeats and renewals of sessions. It retries a write after
// [ErrNotApplied], which means that a temporary failure has prevented it, such as [ErrUnreachable],
// [ErrNoLeader], [ErrNotReady], [ErrOverloaded], [ErrShuttingDown] or [ErrDiskFull]. A refused
// write, such as one with [ErrCASConflict], has no effect either, but does not match ErrNotApplied.
//
// A write whose response was lost may have been applied, and returns [ErrOutcomeUnknown]. With an
// idempotency key ([IdempotencyKey], or Config.AutoIdempotency) the server stores the first result,
// so the client retries such a write, too.
//
// Retries end with the context, after Config.RetryTimeout or, with Config.FailFast, as soon as no
// address accepts a connection. The client respects the server's Retry-After. After ErrOverloaded
// it waits up to half as long again, so that many clients do not return at the same time.
//
// # Batching
//
// Goroutines that share a client also share requests, which makes them several times faster. A call
// of Get, Put, Delete, Add or Txn.Commit is sent immediately unless two requests of its kind are in
// flight. Otherwise it waits until one of them ends, and is sent together with the other waiting
// calls. That wait ends after 50 ms, or after up to 0.8 s at a slow node. Blocking reads, reads of
// the past, Acquire, Release, transactions with OpGet or OpDeletePrefix, and values or transactions
// above 32 KiB always have their own request.
//
// Each call keeps its own result, error and cancellation, and a read still sees every write that
// was acknowledged before it. Three things differ:
//
//   - Concurrent writes and transactions on different keys may get the same ModifyIndex, unless
//     they have a Message or an IdempotencyKey. A watch then yields them as one change. Two writes
//     of the same key never share an index.
//   - With Config.AutoIdempotency, a request with an unknown outcome is repeated as a whole. That
//     can apply a cancelled write, which has returned ErrOutcomeUnknown.
//   - A shared request does not have the values in the contexts of its calls, such as a trace.
//
// Config.DisableBatching turns it off.
//
// # Addresses
//
// A client knows one or more API addresses of the same cluster. Any node serves any request, so the
// client uses one address until it fails, and then the next. [Cluster.Node] returns a client of one
// node only, for requests about a node (its digest, its health).
//
// The address may also be that of a load balancer, with or without a path. The client then retries
// at that address. Set Config.AutoIdempotency, so that it can retry writes, too, and so that a
// write that the load balancer repeats is applied once.
//
// The client leaves a node after about a second if that node hangs, has no leader or is not ready,
// and another node does better. Watches and blocking reads follow. A waiting write without an
// idempotency key may then return [ErrOutcomeUnknown]. While all nodes are slow, calls wait, and
// after a slow response the client leaves a node up to 3 s later.
//
// A DNS name stands for all its IP addresses, of which each client uses up to 16 in its own random
// order. The certificates of the nodes must have the name. The client looks a name up again every
// 30 s and after a failure, and keeps the last addresses while the resolver fails. A name is one
// address behind a proxy, and with a Config.HTTPClient unless you set Config.LookupHost.
//
// Config.TLS has the certificate authorities to trust and a client certificate. With Config.CAFile
// the authorities can be replaced while the program runs. A cluster can change from http to https
// without downtime if its clients have both addresses of each node.
//
// # Tokens
//
// Config.Token is the secret of a token. A request without a valid one fails with
// [ErrUnauthenticated], and [ErrForbidden] if the token does not allow the request. Lists and
// watches omit entries that the token may not read. [ACL.CreateToken] and [ACL.SetPolicy]
// manage tokens and policies.
//
// With Config.TokenFile the client follows a file. It reads the file at most once in a second, and
// when a node refuses the token. It keeps the last secret while the file is missing or empty. The
// new token must have the name of the old one, because that name owns the sessions.
//
// With Config.LoginRule and Config.JWTFile the first call logs in. A call in the second half of the
// token's lifetime starts the next login in the background, with the file's current JWT. A call
// without a valid token waits for the login. It fails with [ErrUnauthenticated] if the JWT is
// refused, and with [ErrNotApplied] if the cluster or the issuer is unavailable. The client never
// logs out by itself.
//
// Watches, blocking reads, locks and registrations continue with the new token, and refused
// requests are repeated. With a token file, a write whose outcome is unknown is not repeated with a
// new token. Exports, imports, backups and restores must end before their token does.
//
// # Operators
//
// The methods of [Client] are those of an application. Tools for operators use five groups:
//
//   - [Client.ACL] manages tokens and policies.
//   - [Client.Cluster] lists, adds and removes members, and transfers leadership.
//   - [Client.Backups] saves, restores, exports and imports data.
//   - [Client.Changes] lists, compares, applies, undoes and rolls back changes of keys.
//   - [Client.Admin] has the health, profiles, log level and compaction of one node.
package client
