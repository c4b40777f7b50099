// Package status shows operators whether a cluster works and what its cache saves. The status page,
// its data at /status.json, and glimpse top show the same Report. Any node can show all nodes.
//
//	browser, glimpse top ──► Collector.Report ──► Config.Local    this node
//	                                         └──► Config.Fetch    the other nodes, in parallel
//
// Collector.Report asks the other nodes for their NodeReport, and merges all of them. Collector.Run
// measures the traffic of this node for the chart, and keeps the counts of direct and compressed
// downloads for a day. Warnings keeps the last warnings of the log.
//
// Guarantees:
//
//   - A report is complete after maxWait at the latest. A node that has not answered by then is
//     shown with its previous report, or as a node that does not answer.
//   - The number of requests to other nodes does not depend on the number of open pages, and large
//     clusters are asked less often.
//   - The missed nodes are those of Config.Failed, so a report agrees with the metrics of its node.
//   - Nodes with the same problem share one entry, also if they have noticed it at different times.
//   - All lists have a limit. A NodeReport fits into one answer of package transport.
//   - A report contains no secrets: its texts are names, addresses, errors and lines of the log, which contain
//     none either.
//   - The page uses no resources of other servers, and pages of other servers can't read the data.
//   - Nodes of different versions work together: unknown fields are ignored, and a node of an earlier
//     version is shown with the data that it offers.
//
// Only the counters since the start of each node are kept, in memory.
//
// The mutexes of Collector, Warnings and the recorders are never locked together.
package status
