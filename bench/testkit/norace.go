//go:build !race

package testkit

const hasRaceDetector = false

// ManyNodes is the size of a large simulated cluster.
const ManyNodes = 50
