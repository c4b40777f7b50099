// Package inspect detects the disk format of a stream, the size of the disk inside, and
// content that is not safe to give to a hypervisor. It reads the bytes while they pass to
// another writer.
//
// The formats, the names of the safety checks and the verdicts are those of OpenStack's
// oslo_utils.imageutils.format_inspector, which Glance, Nova, Cinder and Ironic use: an
// image accepted here must not be refused when an instance boots. A test compares the two.
// It lists the few files that only this package refuses.
//
// Guarantees: the result depends only on the bytes, not on the sizes of the writes. Write
// never fails. Memory is bounded by maxMemory: the first sector, the volume descriptor of a
// CD, the last three sectors, and the ranges that the first sector points to. After these,
// a write costs one copy of three sectors.
//
// Not inspected: the second copy of a VHDX region table, the content of the disk, and ranges
// that lie before the place that points to them. Usual writers make no such files.
//
// Tables answers another question, which OpenStack does not ask: whether a file holds its whole disk.
// It reads all tables that qemu reads for the data, wherever they are. maxWaiting bounds its memory.
// It refuses a file whose tables would cause much more work than its size.
//
// An Inspector and Tables must be used by one goroutine at a time.
package inspect
