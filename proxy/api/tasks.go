package api

import (
	"context"
	"net/url"
	"slices"
	"strconv"
	"time"

	"github.com/valyala/fasthttp"

	"glimpse/proxy/api/view"
	"glimpse/proxy/images/importing"
	"glimpse/registry"
	"glimpse/registry/image"
)

var errNoTasks = image.Errorf(image.NotFound, "This service has no tasks.")

// withTaskPolicy checks the rule that protects the tasks API.
func withTaskPolicy(fn handlerFunc) handlerFunc {
	return func(r *request) error {
		if err := r.caller.checkPolicyOnTarget("tasks_api_access", nil); err != nil {
			return err
		}
		if r.server.cfg.Tasks == nil {
			return errNoTasks
		}
		return fn(r)
	}
}

// queryTasks returns the tasks that the caller can see: an admin sees all tasks, others see those of their project.
func (r *request) queryTasks(q registry.TaskQuery) ([]registry.Task, error) {
	if !r.caller.isAdmin {
		q.Owner = r.caller.ProjectID
		//mutate:false TestImportRequiresPermission
		if q.Owner == "" { // it would select all tasks
			return nil, nil
		}
	}
	return r.server.cfg.Tasks.Tasks(r.ctx, q)
}

// listTasks returns one page of tasks.
func listTasks(r *request) error {
	values := image.ParseQuery(string(r.http.URI().QueryString()))
	q, err := parseTaskQuery(values, r.server.cfg.LimitParamDefault, r.server.cfg.APILimitMax)
	if err != nil {
		return err
	}
	var page []registry.Task
	if q.Limit > 0 {
		page, err = r.queryTasks(q)
		if image.KindOf(err) == image.NotFound && err != nil {
			err = image.Wrap(image.Invalid, err, "The marker is not a task.")
		}
		if err != nil {
			return err
		}
	}
	list := []map[string]any{}
	for _, t := range page {
		list = append(list, taskStub(t))
	}
	values.Del("marker")
	v := map[string]any{"tasks": list, "first": pageLink("/v2/tasks", values), "schema": "/v2/schemas/tasks"}
	if len(page) > 0 && len(page) == q.Limit {
		values.Set("marker", page[len(page)-1].ID)
		v["next"] = pageLink("/v2/tasks", values)
	}
	return r.respondJSON(fasthttp.StatusOK, v)
}

// parseTaskQuery converts the parameters of a task list. Like Glance, it ignores unknown parameters.
func parseTaskQuery(values url.Values, defaultLimit, maxLimit int) (registry.TaskQuery, error) {
	q := registry.TaskQuery{
		Owner: values.Get("owner"), Type: values.Get("type"), Status: registry.TaskStatus(values.Get("status")), ImageID: values.Get("image_id"),
		Marker: values.Get("marker"), Limit: defaultLimit, SortKey: values.Get("sort_key"), Ascending: values.Get("sort_dir") == "asc",
	}
	if values.Has("limit") {
		n, err := strconv.Atoi(values.Get("limit"))
		if err != nil || n < 0 {
			return q, image.Errorf(image.Invalid, "limit param must be a positive integer")
		}
		q.Limit = n
	}
	q.Limit = min(q.Limit, maxLimit)
	if q.Marker != "" && !image.IsID(q.Marker) {
		return q, image.Errorf(image.Invalid, "Invalid marker format")
	}
	for name, allowed := range map[string][]string{
		"sort_dir": {"asc", "desc"}, "status": {"pending", "processing", "success", "failure"}, "type": {registry.TaskImport, registry.TaskImageImport, registry.TaskLocation},
	} {
		if v := values.Get(name); v != "" && !slices.Contains(allowed, v) {
			return q, image.Errorf(image.Invalid, "Invalid %s value: %s", name, truncate(v))
		}
	}
	return q, nil
}

// getTask returns one task.
func getTask(r *request) error {
	id, err := r.pathParam("id")
	if err != nil {
		return err
	}
	t, err := r.server.cfg.Tasks.Task(r.ctx, id)
	if err == nil && !r.caller.isAdmin && t.Owner != "" && t.Owner != r.caller.ProjectID || image.KindOf(err) == image.NotFound && err != nil {
		return image.Errorf(image.NotFound, "No task found with ID %s", truncate(id))
	}
	if err != nil {
		return err
	}
	return r.respondJSON(fasthttp.StatusOK, task(t))
}

// refuseTaskDeletion returns 405 with the same text as Glance.
func refuseTaskDeletion(r *request) error {
	r.http.Response.Header.Set("Allow", "GET")
	writeError(r.http, fasthttp.StatusMethodNotAllowed, "This operation is currently not permitted on Glance Tasks. They are auto deleted after reaching the time based on their expires_at property.")
	return nil
}

// maxImageTasks limits the tasks of an image in one response. Tasks expire, so there are rarely more than a few.
const maxImageTasks = 1000

// listImageTasks returns the tasks of an image, the newest first.
func listImageTasks(r *request) error {
	m, err := r.loadVisibleImage()
	if err == nil && !r.caller.allows("get_image", m) {
		err = imageNotFound(m.ID)
	}
	if err != nil {
		return err
	}
	list := []map[string]any{}
	if r.server.cfg.Tasks != nil {
		tasks, err := r.queryTasks(registry.TaskQuery{ImageID: m.ID, Limit: maxImageTasks})
		if err != nil {
			return err
		}
		for _, t := range tasks {
			list = append(list, imageTask(t))
		}
	}
	return r.respondJSON(fasthttp.StatusOK, map[string]any{"tasks": list})
}

// taskStub returns the JSON form of a task in a list.
func taskStub(t registry.Task) map[string]any {
	self := "/v2/tasks/" + t.ID
	v := map[string]any{
		"id": t.ID, "type": t.Type, "status": t.Status, "owner": t.Owner, "self": self, "schema": "/v2/schemas/task",
		"created_at": view.FormatTime(t.CreatedAt), "updated_at": view.FormatTime(t.UpdatedAt),
	}
	if t.ExpiresAt != nil {
		v["expires_at"] = view.FormatTime(*t.ExpiresAt)
	}
	return v
}

// task returns the JSON form of a single task.
func task(t registry.Task) map[string]any {
	v := taskStub(t)
	v["input"], v["result"], v["message"] = registry.HideQueries(t.Input), t.Result, t.Message
	for name, value := range map[string]string{"image_id": t.ImageID, "request_id": t.RequestID, "user_id": t.UserID} {
		if value != "" {
			v[name] = value
		}
	}
	return v
}

// imageTask returns a task in the list of an image. Glance returns the columns of its table there, with other times.
func imageTask(t registry.Task) map[string]any {
	format := func(at time.Time) string { return at.UTC().Format("2006-01-02T15:04:05.000000") }
	v := map[string]any{
		"id": t.ID, "type": t.Type, "status": t.Status, "owner": t.Owner, "image_id": t.ImageID, "request_id": t.RequestID, "user_id": t.UserID,
		"input": registry.HideQueries(t.Input), "result": t.Result, "message": t.Message,
		"created_at": format(t.CreatedAt), "updated_at": format(t.UpdatedAt), "expires_at": nil, "deleted": false, "deleted_at": nil,
	}
	if t.ExpiresAt != nil {
		v["expires_at"] = format(*t.ExpiresAt)
	}
	return v
}

// createTask starts an import. This is the older form of image import, which only admins may use. The
// type import creates an image from a URL. The type api_image_import imports data into an existing image.
func createTask(r *request) error {
	body, err := r.readJSONObject()
	if err != nil {
		return err
	}
	known := view.TaskSchema()["properties"].(map[string]any)
	for name := range body {
		if known[name] == nil {
			return image.Errorf(image.Invalid, "A task has no attribute '%s'.", truncate(name))
		}
	}
	for _, name := range []string{"type", "input"} {
		if _, ok := body[name]; !ok {
			return image.Errorf(image.Invalid, "Task '%s' is required", name)
		}
	}
	if r.server.cfg.Import == nil {
		return errNoTasks
	}
	imp := importRequest{request: r}
	switch body["type"] {
	case registry.TaskImport:
		return imp.createNewImageTask(body["input"])
	case registry.TaskImageImport:
		return imp.createImageTask(body["input"])
	case registry.TaskLocation:
		return image.Errorf(image.Invalid, "Create this task with POST /v2/images/{image_id}/locations.")
	}
	return invalidValue("type", "import or api_image_import")
}

func (imp *importRequest) respondTask(t registry.Task) error {
	imp.request.setLocation(imp.request.publicEndpoint() + "/v2/tasks/" + t.ID)
	return imp.request.respondJSON(fasthttp.StatusCreated, task(t))
}

// createImageTask does the same as importImage. The input has the form in which tasks show it.
func (imp *importRequest) createImageTask(v any) error {
	input, _ := v.(map[string]any)
	body, ok := input["import_req"].(map[string]any)
	if !ok {
		return invalidValue("input", "an object with image_id and import_req")
	}
	id, err := asString("image_id", input["image_id"])
	if err != nil {
		return err
	}
	if stores, ok := input["backend"]; ok && body["all_stores"] != true {
		body["stores"] = stores
	}
	if err := imp.parse(body); err != nil {
		return err
	}
	imp.request.http.SetUserValue("id", url.PathEscape(id))
	if err := imp.loadImage(); err != nil {
		return err
	}
	t, err := imp.start()
	if err == nil && t.ID == "" {
		err = image.Errorf(image.Conflict, "All stores have the image already.")
	}
	if err != nil {
		return err
	}
	return imp.respondTask(t)
}

func (imp *importRequest) createNewImageTask(input any) error {
	r := imp.request
	m, from, err := imp.parseTaskInput(input)
	if err != nil {
		return err
	}
	if m, err = r.server.cfg.Images.Create(r.ctx, m); err != nil {
		return err
	}
	imp.job = importing.Request{
		Image: m, Method: importing.WebDownload, URI: from, TaskType: registry.TaskImport, MustSucceed: true,
	}
	t, err := imp.start()
	if err != nil {
		imp.removeNewImage()
		return err
	}
	if r.server.cfg.History.IsOn() {
		r.change = &change{action: "create"}
		r.change.noteRecord(m)
	}
	return imp.respondTask(t)
}

// parseTaskInput returns the image and the URL of its data. The names of the fields are those of Glance.
func (imp *importRequest) parseTaskInput(v any) (m image.Image, from string, err error) {
	input, ok := v.(map[string]any)
	if !ok {
		return m, "", invalidValue("input", "an object")
	}
	for _, name := range []string{"import_from", "import_from_format", "image_properties"} {
		if _, ok := input[name]; !ok {
			return m, "", image.Errorf(image.Invalid, "Input does not contain '%s' field", name)
		}
	}
	if from, err = asString("import_from", input["import_from"]); err != nil {
		return m, "", err
	}
	properties, ok := input["image_properties"].(map[string]any)
	if !ok {
		return m, "", invalidValue("image_properties", "an object")
	}
	for name, value := range map[string]any{"disk_format": input["import_from_format"], "container_format": "bare"} {
		if _, ok := properties[name]; !ok {
			properties[name] = value
		}
	}
	m, err = imp.request.parseNewImage(properties)
	return m, from, err
}

// removeNewImage deletes an image after its import could not start.
func (imp *importRequest) removeNewImage() {
	r, m := imp.request, imp.job.Image
	ctx, cancel := context.WithTimeout(context.WithoutCancel(r.ctx), 10*time.Second)
	defer cancel()
	if err := r.server.cfg.Deleter.Delete(ctx, m); err != nil {
		r.server.cfg.Log.Warn("the image of a refused task could not be deleted", "image", m.ID, "error", err)
	}
}
