// Package plugins changes images between their source and the upload: it unpacks archives,
// converts disk formats and adds properties. The plugins have the names and the meaning of
// Glance's import plugins, and run in the order of the configuration.
//
// The package unpack decompresses the stream. It needs up to 64 MiB of memory for each import. Conversion
// runs qemu-img, which needs files: Pipeline.Apply returns when the conversion is complete.
//
// Guarantees:
//   - A body ends with io.EOF only if its source did, and if the archive is complete and its
//     checksum is correct.
//   - The unpacked data has a limit that depends on the size of the archive. An archive that
//     unpacks to very much more than its own size ends early with an error.
//   - qemu-img gets only files that have passed the safety checks of the package inspect, and
//     only with the format that the checks have seen. It has limits for CPU time, memory and the
//     size of its output. No name comes from the user: the files have no names at all, so a crash
//     leaves nothing behind.
//   - The conversion refuses a file that needs a parent or is cut off. qemu-img would fill the gaps with zeros.
//   - Errors that concern the user's data are of the type image.Error.
package plugins
