// Package replicate compares the images of two clouds, and copies them from one to the other.
// Each cloud can be a Glance or a Glimpse. The data flows from the source through this process to
// the target, and is never stored on the way.
//
// The package first compares the records (Compare) and then copies what differs (Copy). The copy of
// an image consists of steps that can be repeated: create the image with the same id, upload the
// data, change attributes, add members, show the image. After a failure, Copy repeats the steps that
// are missing. A new process does the same. All that a later run must know is in tags of the copy (mark.go).
//
// Guarantees:
//
//   - A copy becomes visible to other projects only after its hash was compared with the one in the
//     record of the source.
//   - Withdrawals of access come first, so they wait for no data.
//   - A copy leaves its name only after the copy of its successor is complete and visible (successor.go).
//   - New copies of one name or tag get creation times in the order of their originals (order.go).
//   - Only members that a run has added are removed (members.go).
//   - Only Config.Syncs removes properties, tags and images. An image goes only if it has the mark of this source, and
//     the source proves that the original is gone (orphans.go). A failed upload leaves the image without data, because
//     a service never accepts the id of a deleted image again.
//   - A record of another owner keeps nothing of that owner (takeover.go).
//   - A copy never orders the deletion of an encryption key, which belongs to the original.
//   - An image is copied after its kernel and its ramdisk.
//   - The failure of an image does not stop the others, except if many images in a row fail because
//     a cloud does not answer.
package replicate
