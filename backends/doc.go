// Package backends defines the interface of image stores, which hold the images. Each
// driver is a package in a subfolder and declares its abilities in Caps. Decorators add
// limits, retries, circuit breakers and metrics to any store. Every driver passes the test
// suite of the package backendtest.
//
// Guarantees:
//   - An object is visible either completely or not at all. So clients never read an image
//     that is still uploaded.
//   - No upload replaces an existing object. So two uploads with the same key can't damage
//     each other.
//   - A read returns the bytes of one version, or an error. So a cache never combines two
//     versions of an object.
//
// An upload has a key that nobody else uses. In a Publisher, its object can get Glance's name instead.
//
// A WriteWatch finds out whether a store is full or read-only. It deletes only its own test objects.
//
// A crash can leave unfinished uploads behind. Pending lists them, and Abort removes them.
package backends
