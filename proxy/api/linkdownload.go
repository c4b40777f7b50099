package api

import (
	"errors"
	"net/url"
	"time"

	"glimpse/proxy/access/links"
	"glimpse/proxy/images/origin"
	"glimpse/registry/image"

	"github.com/valyala/fasthttp"
)

const (
	linkPrefix     = "/glimpse/v1/links/"
	linkRoute      = linkPrefix + "{id}/{name}"
	shortLinkRoute = linkPrefix + "{id}/{name}/{file}" // name has the grant
	swiftRoute     = "/v1/{account}/{container}/{id}"
)

// linkHandler wraps a handler for requests whose URL replaces the token. check runs before anything reads the database.
func (s *Server) linkHandler(route string, check func(*request) (links.Grant, error)) fasthttp.RequestHandler {
	return s.publicHandler(route, rejectBody(func(r *request) error {
		if err := s.connections.CheckLimit(r.http.Conn()); err != nil {
			r.http.Response.SetConnectionClose()
			return err
		}
		//mutate:delete TestLinksDownloadWithoutToken
		r.http.Response.Header.Set("Cache-Control", "no-store") // a proxy would answer after the end of the link
		g, err := check(r)
		if err == nil {
			r.caller.ProjectID, r.caller.UserID, r.caller.policy = g.Project, g.User, s.cfg.Policy()
			//mutate:replace TestLinkEndsWithItsImage g.Admin => true
			r.caller.isAdmin = g.Admin
		}
		r.beginAudit()
		//mutate:false TestLinksDownloadWithoutToken
		if err != nil {
			return err
		}
		return downloadGranted(r, g)
	}))
}

func checkLink(r *request) (links.Grant, error) {
	id, err := r.pathParam("id")
	if err != nil {
		return links.Grant{}, err
	}
	//mutate:replace TestNodeRefusesExpiredLinks time.Now() => time.Time{}
	return r.server.cfg.Links().Check(id, string(r.http.QueryArgs().Peek(links.Parameter)), time.Now())
}

func checkShortLink(r *request) (links.Grant, error) {
	id, err := r.pathParam("id")
	if err != nil {
		return links.Grant{}, err
	}
	segment, err := r.pathParam("name")
	if err != nil {
		return links.Grant{}, err
	}
	return r.server.cfg.Links().CheckShort(id, segment, time.Now())
}

// isSwiftDownload reports whether the node answers a request as a Swift would. The handler finds the object's name as id.
func (s *Server) isSwiftDownload(http *fasthttp.RequestCtx, path string) bool {
	id, ok := links.SwiftObject(path)
	if !ok || len(s.cfg.Links().SwiftKeys) == 0 || !http.IsGet() && !http.IsHead() {
		return false
	}
	http.SetUserValue("id", id)
	return true
}

// checkSwiftURL accepts every account and container. The URL names no project, and its key is for all images.
func checkSwiftURL(r *request) (links.Grant, error) {
	path, err := url.PathUnescape(string(r.http.URI().PathOriginal()))
	if err != nil {
		return links.Grant{}, image.Errorf(image.Invalid, "The path contains an invalid escape sequence.")
	}
	query, _ := url.ParseQuery(string(r.http.URI().QueryString())) // a malformed parameter counts as missing
	//mutate:replace TestNodeRefusesExpiredLinks time.Now() => time.Time{}
	return links.Grant{Admin: true}, r.server.cfg.Links().CheckSwift(string(r.http.Method()), path, query, time.Now())
}

// downloadGranted sends the image of the path, if the grant still applies to it. The data is never compressed: many programs
// that read links offer a coding and don't decode it.
func downloadGranted(r *request, g links.Grant) error {
	m, err := r.loadAnyImage(r.server.cfg.Images.Get)
	if err != nil {
		return err
	}
	visible, err := r.canSeeImage(m)
	if err != nil {
		return err
	}
	//mutate:false TestLinkEndsWithItsImage
	isOther := g.ImageID != "" && g.Created != m.CreatedAt.Unix()
	r.noteLocations(m)
	switch {
	//mutate:replace TestLinkEndsWithItsImage !visible => !visible && false
	case !visible, isOther:
		return imageNotFound(m.ID)
	//mutate:false TestLinkEndsWithItsImage
	case m.Status == image.Deactivated:
		return errDeactivated
	case m.Status != image.Active:
		return errNoData
	//mutate:false cmd/glimpse/commands.TestLinkHasLifetimeAndContentOfItsFlags
	case g.Raw:
		return sendDisk(r, m)
	}
	data, err := r.server.cfg.Downloader.Data(r.ctx, m)
	if errors.Is(err, origin.ErrNoData) {
		return errNoData // the owner of a link would take 204 for an empty file
	}
	if err != nil {
		return err
	}
	//mutate:replace cmd/glimpse/node.TestLinksAreNeverCompressed object: nil => object: new(data.Object())
	d := download{request: r, image: m, size: data.Size, etag: data.ETag, open: data.Download, object: nil}
	return d.send()
}

var errNoData = image.Errorf(image.NotFound, "The image has no data.")
