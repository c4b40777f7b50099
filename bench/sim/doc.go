// Package sim simulates the cache of a node with a trace of read requests.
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
// SIEVE and the learned policy 3L-Cache had fewer hits than S3-FIFO in these simulations. Both keep old
// versions of images for too long when new versions replace them.
package sim
