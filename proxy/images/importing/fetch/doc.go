// Package fetch downloads files from URLs that users give.
//
// Guarantees:
//   - The rules for schemes, hosts and ports apply to the URL and to each redirect. Addresses of
//     the local machine and link-local addresses are refused, unless the configuration names
//     the host; a pattern is not enough. The check applies to the address that is dialled, so a second DNS answer can't
//     bypass it. A proxy dials itself, so with a proxy, the check applies to all addresses that the node finds.
//   - Each request tells caches to get the file from its server.
//   - A body ends with io.EOF only if all bytes of one version of the file have arrived. After
//     a broken connection, it continues with a request for the missing range, if the server has
//     an ETag or a modification time to compare. Only with Options.DetectsCut, the end of a connection can be the end of the file.
//   - A server that is silent, too slow, or sends too much ends the download with an error. Silence and slowness
//     are allowed for Limits.Patience in total.
//   - Errors are of the type image.Error, except if the context has ended. Neither their messages
//     nor their causes contain the URL or a header, because both may hold credentials. A message
//     may name the host of the server. Only a cause may name the proxy.
//
// If a server replaces a file while it sends it, and its connection does not break, the body has
// parts of both versions. Only the hash of the image detects this.
package fetch
