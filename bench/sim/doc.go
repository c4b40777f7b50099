// Package sim simulates the cache of a node with a trace of read requests.
//
// A trace comes from a generator with a fixed seed, from a recorded boot of a guest (see Boots), or
// from an access log (see ReadLog).
//
// The tests replay traces with the real cache store and its memory and disk levels, but with chunks of
// 4 KiB and a disk in memory. They count the chunks that are read from the origin and the chunks that are
// written to disk, and compare them with an LRU cache of the same size. Only the long tests replay
// the whole traces. To replay your own log, run:
//
//	GLIMPSE_SIM_LOG=access.log go test -tags long -v -run AccessLog ./bench/sim
//
// Compare replays all traces with several eviction policies. It only simulates the index of a cache, so
// it is fast. To print the results, run:
//
//	make build && go run ./bench -run eviction
//
// A policy replaces S3-FIFO in the product if it has at least one point more hits on average, nowhere
// loses more than one point, and needs less than 10 µs for a read. SIEVE has not reached that, neither
// alone nor as the policy of the disk tier: it keeps old versions of images for too long. The learned
// policy 3L-Cache had 44.7 % of hits on average where Glimpse had 46.3 %, because it learns too slowly
// when new versions replace popular images.
package sim
