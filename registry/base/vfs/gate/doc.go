// Package gate runs the blocking system calls of one folder, so that a silent file system blocks no caller for ever.
//
// Nobody can cancel a system call. So each call runs in a goroutine of its own, and the caller abandons the call at the end of
// its context or at the timeout. Nobody waits for the goroutine of an abandoned call: the kernel decides when it ends.
//
// Guarantees:
//   - A folder blocks a bounded number of threads. Further callers wait without a thread, in the order of their arrival.
//   - With For, hanging calls of one kind leave the slots of other kinds free, and one file gets at most half of them.
//   - The timeout measures progress. A caller stays in a queue that moves, and waits for a long call while probes get answers.
//   - An error that is not ErrAbandoned means that the call has returned, or will never begin.
//
// An abandoned call still uses its buffers and variables. Only its function late may touch them.
package gate
