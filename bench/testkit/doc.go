// Package testkit has the small tools that the tests of all packages share: the check for an
// unexpected error, the wait for a condition, a log that tests can read, and random numbers that
// are the same in each run. It starts no program; package testenv does that.
package testkit
