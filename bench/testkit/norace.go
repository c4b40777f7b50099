//go:build !race

package testkit

// ManyNodes is the size of a large simulated cluster.
const ManyNodes = 50
