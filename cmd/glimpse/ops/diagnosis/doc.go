// Package diagnosis finds what an operator must repair. The status page, glimpse top, glimpse doctor and the alerts share its
// type Problem.
//
//	Table            the level, the headline and the alert of each kind.
//	State.Problems   all problems of one node.
//	Tracker          their beginnings and ends.
//	Trends           the conditions of the alerts that judge counters.
//	Aside            whether a broken node leaves the load balancer.
//	Endpoint         whether the URLs in Keystone's catalog still lead to the nodes.
//	Comparison       the differences between nodes: settings, stores, database, folders, clocks, paths.
//	List             the problems of all nodes, with one entry for each cause.
//
// Each node publishes Facts, and compares those of all nodes. So every node has the same differences, and no node leads.
//
// Guarantees:
//
//   - Settings are compared by their effect, and only between the nodes that need them equal. A node that lacks a setting or
//     the whole question, because it has another version, causes no problem.
//   - A secret leaves its node only as a digest with the cluster secret as its key, and only in Facts. No Problem has a digest.
//   - A difference becomes a problem after ten minutes, so that a rollout causes none. Comparison.Check does not wait,
//     and neither do two nodes with one id.
//   - The package writes nothing, and changes no readiness.
//
// Comparison.mu and observer.mu are never held together, or during I/O.
package diagnosis
