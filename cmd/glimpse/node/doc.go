// Package node builds and runs a Glimpse node from its configuration. New opens the parts of a node
// one after the other, and joins the cluster. Run serves requests until the node is told to stop.
// Then it finishes running transfers and closes all parts in reverse order.
//
// There are two kinds of node: an imageService has a database (imageservice.go), and an upstreamCache
// stands in front of another Image service (upstream.go). New shows the steps of both. All other code
// works for both kinds.
//
// Other packages have the parts that need no Node. Commands use them too: storage for the database
// and the stores, opsapi for the operator API of a running node, and datadir for the files in data_dir.
// The packages diagnosis and doctor judge a node: problems.go, diagnose.go, check.go and doctor.go connect them.
//
// Guarantees:
//
//   - Only one node uses a data folder. Two nodes would damage the disk cache.
//   - Other nodes send requests only after all parts of this node work.
//   - A reload with an error changes nothing. A node never runs with half of a new configuration.
//   - A stopping node reports itself as not ready first, and closes its listeners only after
//     limits.shutdown_delay. Load balancers can redirect clients in time. Each response ends its connection meanwhile.
//   - Within limits.shutdown_grace, Run returns only when the clients have received all that the node has written.
package node
