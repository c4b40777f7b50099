// Package unpack decides what a vendor's file is, and finds the disk in it. glimpse push, glimpse push --from and the import
// plugin image_decompression all ask this package, so they agree.
//
// A file is a disk, a kernel or ramdisk, an archive, or something from which no guest boots, such as an error page. The first
// HeadSize bytes decide. Open removes one archive after the other while the data arrives, and judges each content in the same way.
// The package writes no files.
//
// Guarantees:
//   - A Disk ends with io.EOF only if its source did, if all archives are complete and have correct checksums, and if they
//     contain no second disk. So a refusal can come after the last byte of the disk.
//   - The same holds for the hash of the disk in the manifest of an OVA.
//   - Kernels and ramdisks stay as they are. Boot loaders and kernels unpack these files themselves.
//   - Other files, such as scripts, are refused only if they are sure mistakes (mistakes.go). For a root file system, see
//     ErrOtherFile.
//   - Limits bounds the memory and the work. A size that an archive announces is compared before the data is read.
//     Each entry of an archive counts, and so do the bytes that yield no content.
//   - All work ends with its context, in each layer. Only a read that waits in the source must be interrupted there.
//   - Errors of the source and of the context are returned unchanged. Other errors are of the type image.Error: Invalid
//     for a damaged or a wrong file, Unsupported for an archive that the user must unpack, and TooLarge.
//
// Not noticed: a cut disk outside of an archive, and a compressed file that was cut exactly between two of its streams.
package unpack
