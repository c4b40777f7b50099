// Package sim simulates the caches of a node and of a cluster in virtual time.
//
// A trace comes from a generator with a fixed seed, or from an access log (see ReadLog).
//
// The tests replay traces with the real cache store and its memory and disk levels, but with chunks of
// 4 KiB and a disk in memory. They count the chunks that are read from the origin and the chunks that are
// written to disk, and compare them with an LRU cache of the same size. Only the long tests replay
// the whole traces. To replay your own log, run:
//
//	GLIMPSE_SIM_LOG=access.log go test -tags long -v -run AccessLog ./bench/sim
//
// The simulated cluster adds the real routing, peer protocol, replicator and rebalancer. Its tests fill the disks, and
// count the chunks from the store. The workload "weeks" of the benchmarks plays the trace Weeks with real nodes.
package sim
