// Package modeltest tests the cache, package operations, the registry and an image store together,
// without HTTP. It runs random operations with injected faults and crashes, and compares
// all results with a simple model: a map from image ids to their expected data.
package modeltest
