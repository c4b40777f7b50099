// Package auditing reads the data of all images in the image stores again within a period, past the cache. So damage is found,
// and repaired from correct copies, before a client needs the data.
//
// One run of an Auditor works through the locations that are due, the oldest audit first. A location is read by one node at a
// time, which claims it in the registry. Each chunk is compared with the manifest. Without one, the whole data is compared with
// the hash in the image's record, and gets a manifest. Images without any hash get their hashes from the same read.
// Images with a hash that nobody has compared come before the due ones (unchecked.go).
//
// A wrong chunk is read a second time. If it is wrong again, the node writes a new object with the correct data. The good chunks
// come from the damaged object, and the others from other locations or from the caches of the nodes. The new object replaces the
// damaged one.
//
// An object is damaged only if its store has the version that the registry knows, with wrong data. An object that is missing,
// or is another version, is lost for this node, which may have reached the wrong server. It then stores a correct copy as an
// additional location. Either way the correct data has a random name, so the log says how it gets Glance's name again.
//
// Guarantees:
//   - No object is changed. The location changes in one transaction after the new object is complete and was read from the
//     store. The reaper removes the damaged object a week later, or the new one if the node fails before the transaction.
//   - The location of a lost object stays, and nothing deletes the object.
//   - Only objects that the store itself has written for the image are replaced. Other data is only marked.
//   - A trial writes no object.
//   - Data that can't be repaired is marked: it is not served until an audit finds it correct. Missing objects are not marked,
//     because a wrong configuration can make all objects missing.
//   - An unavailable store or database says nothing about the data. The location is read later.
//   - If a node fails, its claim ends and another node reads the location.
//
// If a client reads damaged or missing data, ReportWrongChunk or ReportMissing starts its audit at once. The regular
// audit waits meanwhile, and continues where it was. If the table of audits is lost, the audits begin again, spread
// over a period.
//
// An Auditor runs once at a time. It has one lock, for the reports, which is not held during I/O.
package auditing
