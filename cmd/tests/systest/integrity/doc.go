// Package integrity tests that no client gets wrong bytes, and that no acknowledged image is lost. The tests flip
// bits, change stored files and kill nodes.
package integrity
