// Package doctor answers the question "is this installation right?" with tests that are too costly for the status page.
//
// The command asks one node, and Cluster.Examine on this node asks all nodes to run their checks. Then one node for each store
// writes an object, and the others look for it (cluster.go). On a hypervisor, the command acts as Nova (hypervisor.go).
//
// The checks reach a node only through Parts and Node, which package node fills. Parts.Check (glimpse serve --check),
// Parts.CheckGlance (glimpse adopt) and CheckStore (glimpse store check) also serve their own commands.
//
// Guarantees:
//   - Run returns in time, also if a check hangs. A check that hangs is a finding, and hides no other check.
//   - A check that can't run is listed as not tested, and is no finding. But a silent node is asked again, and is then a finding.
//   - All texts pass secret.Redact.
//   - No probe confirms or withdraws a target of direct downloads.
package doctor
