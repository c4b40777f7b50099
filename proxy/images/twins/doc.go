// Package twins proves that an object may be deleted although it has a twin: a used location with the same key, in the
// same type of store or in a bucket that both S3 and Swift may offer. Stores get new names, paths and servers, so
// different URLs can lead to one object.
//
// Guard opens both objects, itself or through the node that reaches them (copy.go), and compares them (compare.go).
// They are different objects if one of these holds (proof.go):
//   - Their store has ids, as Ceph does, and the ids differ.
//   - They are files with different times.
//   - A test object that was written beside one of them is absent beside the other one.
//
// Guarantees:
//   - While an image needs data, its objects go only after a store has confirmed another copy: complete, and not marked
//     as damaged. This also holds for an object without a twin (lastcopy.go).
//   - The package only adds refusals. It deletes nothing but its own test objects.
//   - Each deletion has its own proof. An earlier proof only saves the wait for a store that shows new objects late.
//   - Nothing is written to a read-only store.
//   - A location that a user has named, and that no store owns or opens, blocks no deletion for another image.
//
// No proof shows that the replication of a store passes a deletion on. A crash can leave an empty test object behind.
// The package has no locks.
package twins
