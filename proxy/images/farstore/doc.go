// Package farstore runs the work on a store of another zone on a node that reaches the store.
//
// Service.Wrap decorates the store, so that uploads, copies, conversions and checks need no code for zones. Each call opens
// a connection to a worker: a node that has the store in its configuration. The worker calls its own driver in
// Service.Serve. Data travels in blocks of zstd, which have a checksum. For zeros, only their number travels.
//
// A call tries the nodes of the store's zone first. If none takes the call, this node uses its own configuration of the
// store. Without one, a node of a third zone does that. Otherwise the error is backends.ErrUnavailable.
// If the store refuses a worker or does not answer it, a read begins on the next worker.
//
// Service.OpenCopy serves package twins. It also reaches stores without a zone, and the folders of single nodes.
//
// Guarantees:
//   - No peer can order a deletion. Delete and Abort never travel. A peer names an upload, and the worker asks the database
//     what may happen to the object; see registry.Disposer.
//   - A node on a hypervisor may only ask whether a location in the database is in use, and which object it has.
//   - A worker writes only for a running upload of the calling node, and asks the database again before the commit.
//   - Credentials and tokens of users never travel. A URL travels without its credentials, and the receiver reads them from
//     the database. A location with the credentials of a user is used only with the configuration of this node.
//   - A worker never passes a call on, so calls can't form a circle.
//   - Both sides send a heartbeat. So a slow store or client ends no call, and a silent peer does.
//   - Nodes ignore unknown fields, and decline unknown calls.
//
// A lost connection ends its upload, and the worker removes the unfinished data. The package has no locks.
package farstore
