package api

import (
	"regexp"
	"slices"
	"strings"

	"glimpse/proxy/api/metadefs"
	"glimpse/proxy/api/view"

	"github.com/fasthttp/router"
	"github.com/valyala/fasthttp"
)

// newHandler handles the paths without a version and passes all other requests to the router.
func (s *Server) newHandler() fasthttp.RequestHandler {
	v2 := s.newRouter().Handler
	versions := s.publicHandler("/", listVersions(fasthttp.StatusMultipleChoices))
	known := s.publicHandler("/versions", listVersions(fasthttp.StatusOK))
	health := s.publicHandler("/healthcheck", getHealth)
	alive := s.publicHandler("/livez", getLiveness)
	swift := s.linkHandler("GET "+swiftRoute, checkSwiftURL)
	bare := s.publicHandler("/v2", func(r *request) error {
		r.setLocation(r.publicEndpoint() + "/v2/")
		return r.respondEmpty(fasthttp.StatusFound)
	})
	return func(http *fasthttp.RequestCtx) {
		switch path := s.normalizePath(http); {
		case path == "/healthcheck":
			health(http)
		case path == "/livez":
			alive(http)
		case path == "/versions", path == "/versions/":
			known(http)
		case path == "/v2":
			bare(http)
		case strings.HasPrefix(path, "/v2/"), strings.HasPrefix(path, "/glimpse/v1/"):
			v2(http)
		case s.isSwiftDownload(http, path):
			swift(http)
		default:
			versions(http)
		}
	}
}

// newRouter lists the routes of the Image API v2 and the routes that only Glimpse has.
func (s *Server) newRouter() *router.Router {
	r := router.New()
	r.RedirectTrailingSlash, r.RedirectFixedPath = false, false
	r.HandleOPTIONS = true
	r.GlobalOPTIONS = s.publicHandler("OPTIONS", func(*request) error { return nil })
	r.NotFound = s.authenticatedHandler("not found", func(*request) error { return errResourceNotFound })
	r.MethodNotAllowed = s.authenticatedHandler("method not allowed", func(r *request) error {
		// The router lists OPTIONS, which Glance does not.
		allowed := strings.Split(string(r.http.Response.Header.Peek("Allow")), ", ")
		allowed = slices.DeleteFunc(allowed, func(method string) bool { return method == "OPTIONS" })
		r.http.Response.Header.Set("Allow", strings.Join(allowed, ", "))
		writeError(r.http, fasthttp.StatusMethodNotAllowed, "The method "+truncate(string(r.http.Method()))+" is not allowed for this resource.")
		return nil
	})
	add, get := s.routeAdders(r)

	get("/v2/images", listImages)
	add("POST", "/v2/images", withTimeout(createImage))
	get("/v2/images/{id}", getImage)
	add("PATCH", "/v2/images/{id}", withTimeout(patchImage))
	add("DELETE", "/v2/images/{id}", withTimeout(rejectBody(deleteImage)))
	get("/v2/images/{id}/locations", listLocations)
	add("POST", "/v2/images/{id}/locations", withTimeout(addImageLocation))
	add("PUT", "/v2/images/{id}/file", withUpload(uploadImage))
	add("PUT", "/v2/images/{id}/stage", withUpload(stageImage))
	add("POST", "/v2/images/{id}/import", withTimeout(importImage))
	get("/v2/images/{id}/tasks", listImageTasks)
	add("GET", "/v2/images/{id}/file", rejectBody(downloadImage))
	add("HEAD", "/v2/images/{id}/file", rejectBody(downloadImage))
	add("PUT", "/v2/images/{id}/tags/{tag}", withTimeout(rejectBody(addTag)))
	add("DELETE", "/v2/images/{id}/tags/{tag}", withTimeout(rejectBody(removeTag)))
	get("/v2/images/{id}/members", listMembers)
	add("POST", "/v2/images/{id}/members", withTimeout(addMember))
	get("/v2/images/{id}/members/{member}", getMember)
	add("PUT", "/v2/images/{id}/members/{member}", withTimeout(setMemberStatus))
	add("DELETE", "/v2/images/{id}/members/{member}", withTimeout(rejectBody(removeMember)))
	add("POST", "/v2/images/{id}/actions/deactivate", withTimeout(rejectBody(deactivateImage)))
	add("POST", "/v2/images/{id}/actions/reactivate", withTimeout(rejectBody(reactivateImage)))

	get("/v2/tasks", withTaskPolicy(listTasks))
	add("POST", "/v2/tasks", withTimeout(withTaskPolicy(createTask)))
	get("/v2/tasks/{id}", withTaskPolicy(getTask))
	add("DELETE", "/v2/tasks/{id}", withTimeout(withTaskPolicy(refuseTaskDeletion)))

	get("/v2/schemas/image", serveDocument(s.documents.imageSchema))
	get("/v2/schemas/images", serveDocument(s.documents.imagesSchema))
	get("/v2/schemas/member", serveDocument(view.MemberSchema()))
	get("/v2/schemas/members", serveDocument(view.MembersSchema()))
	get("/v2/schemas/task", serveDocument(view.TaskSchema()))
	get("/v2/schemas/tasks", serveDocument(view.TasksSchema()))
	get("/v2/info/import", serveDocument(view.ImportInfo(s.documents.importMethods)))
	get("/v2/info/stores", listStores)
	get("/v2/info/usage", getUsage)
	get("/v2/info/stores/detail", listStoreDetails)
	add("DELETE", "/v2/stores/{store}/{id}", withTimeout(rejectBody(deleteFromStore)))
	get("/v2/stores/{store}/{id}/tempurl", getTempURL)

	s.addMetadefRoutes(get, add)
	addCacheRoutes(get, add)

	s.addHostRoutes(r)
	get("/glimpse/v1/features", listFeatures)
	get("/glimpse/v1/images/{id}/manifest", getManifest)
	add("PUT", "/glimpse/v1/images/{id}/file.zst", withDecoder(uploadImage))
	add("PUT", "/glimpse/v1/images/{id}/stage.zst", withDecoder(stageImage))
	add("PUT", "/glimpse/v1/images/{id}/parts", cancelOnDisconnect(withUpload(uploadFirstPart)))
	add("PUT", "/glimpse/v1/images/{id}/parts/{part}", cancelOnDisconnect(uploadPart))
	get("/glimpse/v1/images/{id}/link", getLink)
	for _, method := range []string{"GET", "HEAD"} {
		r.Handle(method, linkRoute, s.linkHandler(method+" "+linkRoute, checkLink))
		r.Handle(method, shortLinkRoute, s.linkHandler(method+" "+shortLinkRoute, checkShortLink))
	}
	return r
}

// routeAdders returns functions that add the route of an authenticated request. get adds a short one without a body.
func (s *Server) routeAdders(r *router.Router) (add func(method, path string, fn handlerFunc), get func(path string, fn handlerFunc)) {
	add = func(method, path string, fn handlerFunc) {
		r.Handle(method, path, s.authenticatedHandler(method+" "+path, fn))
	}
	get = func(path string, fn handlerFunc) { add("GET", path, withTimeout(cancelOnDisconnect(rejectBody(fn)))) }
	return add, get
}

// addHostRoutes adds the requests of compute hosts, glimpse pull and glimpse push. All nodes answer them.
func (s *Server) addHostRoutes(r *router.Router) {
	add, get := s.routeAdders(r)
	get("/glimpse/v1/nodes", listNodes)
	get("/glimpse/v1/direct-targets", listDirectTargets)
	get("/glimpse/v1/uploads", listUploadCodings)
	get("/glimpse/v1/uploads/{key}", getUploadProgress)
	add("GET", "/glimpse/v1/images/{id}/raw", rejectBody(downloadDisk))
	add("HEAD", "/glimpse/v1/images/{id}/raw", rejectBody(downloadDisk))
	add("GET", "/glimpse/v1/images/{id}/blocks", rejectBody(getBlocks))
	get("/glimpse/v1/images/{id}/holes", getHoles)
	get("/glimpse/v1/disks/{sha1}", findDisk)
	add("PUT", "/glimpse/v1/images/{id}/holds/{host}", withTimeout(rejectBody(holdImage)))
	add("DELETE", "/glimpse/v1/images/{id}/holds/{host}", withTimeout(rejectBody(endHold)))
	get("/glimpse/v1/images/{id}/read-order", getReadOrder)
	add("PUT", "/glimpse/v1/images/{id}/read-order", withTimeout(putReadOrder))
}

// addMetadefRoutes adds the routes of the metadata definitions API and of its schemas.
func (s *Server) addMetadefRoutes(get func(path string, fn handlerFunc), add func(method, path string, fn handlerFunc)) {
	for name, schema := range view.MetadefSchemas() {
		get("/v2/schemas/metadefs/"+name, serveDocument(schema))
	}
	for _, route := range metadefs.Routes(metadefs.Config{Registry: s.cfg.Metadefs, DefaultLimit: s.cfg.LimitParamDefault, MaxLimit: s.cfg.APILimitMax}) {
		switch route.Method {
		case "GET":
			get(route.Path, serveMetadefs(route))
		case "DELETE":
			add(route.Method, route.Path, withTimeout(rejectBody(serveMetadefs(route))))
		default:
			add(route.Method, route.Path, withTimeout(serveMetadefs(route)))
		}
	}
}

// serveMetadefs passes a request of the metadata definitions API to its handler.
func serveMetadefs(route metadefs.Route) handlerFunc {
	return func(r *request) (err error) {
		m := metadefs.Request{
			Query: string(r.http.URI().QueryString()), Append: r.header("X-Openstack-Append"),
			Project: r.caller.ProjectID, Admin: r.caller.isAdmin, Allows: r.caller.allowsTarget,
		}
		if m.Namespace, err = r.pathParam("namespace"); err != nil {
			return err
		}
		if m.Name, err = r.pathParam("name"); err != nil {
			return err
		}
		if route.Method == "POST" || route.Method == "PUT" {
			if m.Body, err = r.readBody(); err != nil {
				return err
			}
		}
		response, err := route.Handle(r.ctx, m)
		if err != nil {
			return err
		}
		if response.Location != "" {
			r.setLocation(r.publicEndpoint() + response.Location)
		}
		if response.Code == fasthttp.StatusNoContent {
			return r.respondEmpty(response.Code)
		}
		return r.respondJSON(response.Code, response.Body)
	}
}

var (
	minorVersionPath = regexp.MustCompile(`^/(v2\.\d{1,2})(/.*)$`)
	acceptVersion    = regexp.MustCompile(`application/vnd\.openstack\.images-(v2(\.\d{1,2})?)`)
)

// normalizePath rewrites the request to the path that the routes use, and returns that path.
// So the routes, the access rules of application credentials and the log use the same path.
//
// Clients append "/v2/images" to an endpoint that may end with a slash, so several slashes
// count as one. Escaped slashes are part of a name and stay.
func (s *Server) normalizePath(http *fasthttp.RequestCtx) string {
	// fasthttp may parse the text after two leading slashes as a host name.
	if target := string(http.Request.Header.RequestURI()); strings.HasPrefix(target, "//") {
		http.Request.SetRequestURI("/" + strings.TrimLeft(target, "/"))
	}
	original := string(http.Request.URI().PathOriginal())
	path := mergeSlashes(original)
	if rest, ok := s.removeMinorVersion(path, http.Request.Header.Peek("Accept")); ok {
		path = rest
	}
	if path != original {
		uri := path
		if q := http.URI().QueryString(); len(q) > 0 {
			uri += "?" + string(q)
		}
		http.Request.SetRequestURI(uri)
	}
	return path
}

func mergeSlashes(path string) string {
	if !strings.Contains(path, "//") {
		return path
	}
	b := make([]byte, 0, len(path))
	for i := range len(path) {
		if path[i] != '/' || i == 0 || path[i-1] != '/' {
			b = append(b, path[i])
		}
	}
	return string(b)
}

// removeMinorVersion changes /v2.N/x to /v2/x, also if only the Accept header has the version. It returns false for
// versions that this node does not support.
func (s *Server) removeMinorVersion(path string, accept []byte) (string, bool) {
	if m := minorVersionPath.FindStringSubmatch(path); m != nil {
		return "/v2" + m[2], slices.Contains(s.versions(), m[1])
	}
	if path == "/" || path == "/healthcheck" || strings.HasPrefix(path, "/v") || strings.HasPrefix(path, "/glimpse/") {
		return "", false
	}
	if m := acceptVersion.FindSubmatch(accept); m != nil {
		v := string(m[1])
		return "/v2" + path, v == "v2" || slices.Contains(s.versions(), v)
	}
	return "", false
}
