// Package history records the transfers of one node, so that an operator can explain them later.
//
// A transfer is an Entry from its first moment (log.go). At its end, it becomes a line of text (line.go), which Run appends to
// the newest file of the folder (files.go). Many small requests of one client become one line. A summary keeps the sums of the
// last week and the last download of each image, also after their lines have gone (summary.go). Failing tells whether transfers
// keep failing, also if the history is turned off (failures.go). The last complete uploads stay in memory too
// (uploads.go). Starts, crashes and problems are events (events.go).
// The changes of records are the lines of a second Log, with its own files and limits (changes.go).
//
// Guarantees:
//   - No transfer waits for the folder. While the folder is full or silent, the newest lines stay in memory, and searches find them.
//   - The files stay within Config.Size and Config.Age, and leave the last free space to other files.
//   - No line contains a URL's path, a query or a header other than the request id. So no line has a token or a signature.
//   - No line contains the value of a property, a tag or a location.
//
// After a crash, the transfers of the last checkpoint become failed ones (checkpoint.go). The crash loses younger
// transfers, and the lines of the last second. No file is synced: a damaged line is skipped.
//
// Log.mu is never held during I/O.
package history
