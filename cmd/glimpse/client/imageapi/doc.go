// Package imageapi is a client of the Image API for glimpse pull, push and replicate. It works with
// every Glance. With Glimpse, it also finds the nearest nodes and reads the digests of an
// image's chunks.
//
// Open reads a login as the command openstack does, and OpenAsNova as Nova does. Both turn their
// sources into settings (cloud.go) and those into an access (access.go), with which keystone.go
// gets a token and the catalog. Where those programs refuse a login that has one clear meaning,
// this package accepts the login.
//
// Guarantees:
//
//   - A token is sent only to the endpoint that it is for, and to nodes in the endpoint's
//     node list that identify themselves with the listed id, and with a trusted certificate if they
//     use HTTPS. It is never sent over HTTP if the endpoint uses HTTPS, and never after a redirect.
//   - The size of each response of the Image API is limited.
//   - Each error has a Code, which becomes the exit code of the process.
package imageapi
