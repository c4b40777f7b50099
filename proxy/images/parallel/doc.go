// Package parallel works on several images at once, for commands and background services. It limits the number of the
// running jobs and their bytes, and reports the results in order.
//
// The package has no locks.
package parallel
