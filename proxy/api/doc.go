// Package api serves the Image API over HTTP.
//
// newRouter (routes.go) maps each route to a handler. Before the handler runs, authenticate identifies the caller (package
// identity). The handler loads the image's record, checks the permission (package policy), and calls the registry for metadata
// or package operations for image data. It returns errors of image.Errorf, and errors.go maps their kinds to statuses. A limit
// that ends by itself has the kind Unavailable: 503 with Retry-After, and a warning in the log.
//
// The type request has what all routes need, and its caller decides about permissions. A handler with several steps
// keeps their values in a type of its own, which holds the request: download, upload, patch, listing, linkRequest,
// importRequest, stageCall and forwarding. The Observer gets the events for metrics and notifications.
//
// Where to begin reading:
//   - downloads: download.go, from top to bottom. One glimpse pull sends several range requests in parallel.
//   - downloads in front of another Image service: downloadFromUpstream.
//   - uploads: uploadImage. checkUpload refuses invalid uploads before the client sends the body.
//   - image import: importImage. Package importing does the work in a task.
//   - settings: Config. The method newAPIConfig in cmd/glimpse/node sets its fields from the configuration file.
//
// Guarantees:
//   - Each request is authenticated, except version discovery, health checks, OPTIONS and links. Policy, visibility and status
//     are checked for cached images too.
//   - A link, or a temporary URL of Swift, has no token: linkHandler checks its signature and its expiry before anything reads
//     the database. The request can then download only the image that the URL names.
//   - An image that the caller may not see gives 404, an action that the caller may not do gives 403. So nobody can find out
//     which images exist.
//   - Requests for images that a Glance has staged are forwarded with the caller's token (stagehost.go), and only to the
//     addresses in the configuration.
//   - The size of all data from clients is limited: headers by the read buffer, JSON bodies by maxJSONBody, and image data by
//     the buffers of the cache.
//   - If a response can't be completed, the server closes the connection. So a client never takes a part of an image for the
//     whole.
//   - A patch that changes locations is first applied to a copy of the image. The node contacts the servers of new locations
//     only if the patch is valid, and before it locks the record.
//
// Package clientconn handles the connections: their number, the pauses of clients, and the ways to send data.
//
// fasthttp reuses its requests. Data that is needed after the handler has returned must be copied.
package api
