// Package backends defines the interface of image stores, which hold the images. Each
// driver is a package in a subfolder and declares its abilities in Caps. Decorators add
// limits, retries, circuit breakers and metrics to any store. Every driver passes the test
// suite of the package backendtest.
//
// Guarantees:
//   - An object is visible either completely or not at all. So clients never read an image
//     that is still uploaded.
//   - No upload replaces an existing object. So two uploads with the same key can't damage
//     each other.
//   - A read returns the bytes of one version, or an error. So a cache never combines two
//     versions of an object.
//
// An upload has a key that nobody else uses. In a Publisher, its object can get Glance's name instead.
//
// S3 and Swift receive several parts at the same time; see PartWriter. A PartWindow finds their number.
//
// A WriteWatch finds out whether a store is full or read-only. It deletes only its own test objects.
//
// A crash can leave unfinished uploads behind. Pending lists them, and Abort removes them.
//
// # Who repeats a failed read
//
// The table begins at the driver. Each repetition passes through the layers of the earlier rows again.
// The keys timeout (30 s) and retries (3) belong to the store.
//
//	Layer                   Repeats                                How often
//	Fallback                a call that fails beside extra ones    within timeout; its turn can come later
//	slowDown                a call after ErrSlowDown               within timeout
//	Retries.Call            a call after ErrUnavailable            retries times, within 1 minute
//	resumingReader          the rest of a broken read              retries times in a row without data
//	origin: detour          the rest, through another node         on 2 nodes for each location
//	origin: failover        the rest, from each location           once without retries, then once with them
//	cachestore: fetch       a read after an unknown error          2 times
//	                        a chunk with a wrong digest            2 times
//	cachestore: reader      a failed fetch for another image       3 times
//	                        a fetch that finds no origin           once
//	                        a failed read in ownfolder.go          once, as a fetch
//	origin: Copies.Next     the read, under another cache key      once for each location
//	origin: transfer        a parallel read for a copy or a check  once, as a stream
//
// WithoutRetries turns off slowDown, Retries.Call and resumingReader. Failover needs a manifest and a second location.
// After a silence of 10 s, each node of a detour gets only 3 s. If a node is unreachable or can't find the origin,
// cluster/routing asks the next node. For a store of another zone, proxy/images/farstore asks the next worker.
//
// No layer limits the total time, and a read that gets data never gives up. These are the longest times until a read
// without any data fails, with the default keys. A Judge that finds the store down ends the read earlier.
// TestFailedReadEndsWithinDocumentedTime in proxy/images/origin checks them, from the cache of the owner down
// to the driver.
//
//	The store                 1 location   2 locations
//	refuses at once           5s           10s
//	asks for fewer requests   35s          70s
//	is silent                 70s          200s
//	sends only headers        130s         320s
//	uses up each limit        8m           16m
package backends
