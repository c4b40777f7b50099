//go:build race

package testkit

// ManyNodes is smaller with the race detector, whose costs grow with the number of goroutines.
const ManyNodes = 15
