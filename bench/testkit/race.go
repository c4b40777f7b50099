//go:build race

package testkit

const hasRaceDetector = true

// ManyNodes is smaller with the race detector, whose costs grow with the number of goroutines.
const ManyNodes = 15
