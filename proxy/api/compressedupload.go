package api

import (
	"strings"

	"glimpse/proxy/sending/compression"

	"github.com/valyala/fasthttp"
)

// A Glance ignores Content-Encoding, and would store a zstd stream as the image. So compressed uploads have routes of
// their own, which other services refuse. Package compression decodes them.

const ownImagesPath = "/glimpse/v1/images/"

// parseCompressedPath returns the image id, and "file" or "stage" if the path is that of a compressed upload.
func parseCompressedPath(path string) (id, part string) {
	below, ok := strings.CutPrefix(path, ownImagesPath)
	id, name, _ := strings.Cut(below, "/")
	if !ok || name != "file.zst" && name != "stage.zst" {
		return "", ""
	}
	return id, strings.TrimSuffix(name, ".zst")
}

// uploadTarget returns the image id and the last part of the path, as they are for an upload without compression.
func (r *request) uploadTarget() (id, part string) {
	path := r.server.normalizePath(r.http)
	if id, part = parseCompressedPath(path); part != "" {
		return id, part
	}
	return parseUploadPath(path)
}

// isCompressed reports whether this node decodes the body. A node in front of another service passes parts on.
func (r *request) isCompressed() bool {
	_, part := parseCompressedPath(r.server.normalizePath(r.http))
	isPart := strings.HasPrefix(r.route, "PUT "+ownImagesPath+"{id}/parts")
	return r.http.IsPut() && part != "" || isPart && r.header("Content-Encoding") == "zstd"
}

// withDecoder reserves the memory for the decoder of an upload. The buffers for parts limit the decoders of parts.
func withDecoder(fn func(*upload) error) handlerFunc {
	return func(r *request) error {
		all := r.server.cfg.Uploads
		decoder := all.Begin(r.caller.uploadID(r.header(uploadKeyHeader)), r.caller.ProjectID)
		if decoder == nil {
			writeError(r.http, fasthttp.StatusTooManyRequests,
				"This node has no memory for another compressed upload. Send the image without compression.")
			return nil
		}
		defer all.End(decoder)
		return fn(&upload{request: r, decoder: decoder})
	}
}

func (c *caller) uploadID(key string) compression.UploadID {
	//mutate:replace TestOnlyTheUploaderSeesProgress c.UserID, c.ProjectID => "", ""
	return compression.NewUploadID(c.UserID, c.ProjectID, key)
}

// listUploadCodings saves a client the attempt with a service that has no compressed uploads.
func listUploadCodings(r *request) error {
	return r.respondJSON(fasthttp.StatusOK, map[string]any{"codings": []compression.Coding{compression.Zstd}})
}

func getUploadProgress(r *request) error {
	key, err := r.pathParam("key")
	if err != nil {
		return err
	}
	p := r.server.cfg.Uploads.FindProgress(r.ctx, r.caller.uploadID(key), string(r.http.QueryArgs().Peek("node")))
	if p == nil { // no error, because the upload may not have arrived yet
		return r.respondEmpty(fasthttp.StatusNoContent)
	}
	return r.respondJSON(fasthttp.StatusOK, p)
}
