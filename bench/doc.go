// Command bench measures Glimpse over HTTP, and compares it with Glance, nginx and other programs in
// the same run. With -page, it writes bench/README.md, the charts, and the figures that the manual quotes
// (see figures.go). With -run '^$', it does that from the stored results, without a measurement.
//
// Each round measures all servers in random order, and the output contains medians. Compare only
// the ratios, because absolute figures depend on the machine. The client lets the kernel
// discard downloaded data (MSG_TRUNC), so that it needs little CPU time. strace counts the
// data that the image store sends.
//
// A workload has goals: ratios to a peer (variant.goal), or limits for a measured number
// (reportValue, reportRate). bench prints whether they are met, and a summary at the end. A missed goal
// is not an error, and no test depends on the results.
//
// With -beside, bench compares this version with releases instead of other programs (see beside.go).
package main
