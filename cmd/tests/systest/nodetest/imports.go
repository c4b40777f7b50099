package nodetest

import (
	"encoding/json"
	"fmt"
	"net/http"

	"glimpse/bench/testkit"
)

// WaitForTasks waits until all tasks of an image have ended. It returns the status and the
// message of the first in the list.
func (a API) WaitForTasks(id string) (status, message string) {
	a.T.Helper()
	testkit.Eventually(a.T, func() (bool, string) {
		code, body := a.Text("GET", "/v2/images/"+id+"/tasks", "")
		var list struct {
			Tasks []struct{ Status, Message string }
		}
		if err := json.Unmarshal([]byte(body), &list); err != nil || code != http.StatusOK || len(list.Tasks) == 0 {
			a.T.Fatalf("tasks: %d %s", code, body)
		}
		ended := 0
		for _, t := range list.Tasks {
			if t.Status == "success" || t.Status == "failure" {
				ended++
			}
		}
		status, message = list.Tasks[0].Status, list.Tasks[0].Message
		return ended == len(list.Tasks), "the end of the tasks " + body
	})
	return status, message
}

// CheckImport waits for the tasks of an image. The test fails unless the image is active then.
func (a API) CheckImport(id string) {
	a.T.Helper()
	_, message := a.WaitForTasks(id)
	if m := a.Show(id); m["status"] != "active" {
		a.T.Fatalf("the image is %v: %s", m["status"], message)
	}
}

// ImportImage sends an import request, which must be accepted.
func (a API) ImportImage(id, body string) {
	a.T.Helper()
	if code, text := a.Text("POST", "/v2/images/"+id+"/import", body, "Content-Type", "application/json"); code != 202 {
		a.T.Fatalf("import: %d %s", code, text)
	}
}

// Stage sends the data of an image to the staging area.
func (a API) Stage(id, data string) {
	a.T.Helper()
	if code, text := a.Text("PUT", "/v2/images/"+id+"/stage", data, "Content-Type", "application/octet-stream"); code != 204 {
		a.T.Fatalf("stage: %d %s", code, text)
	}
}

// ImportSettings allow the import from web servers of the test.
var ImportSettings = []string{"import.allowed_hosts=[127.0.0.1]", "import.allowed_ports=[]"}

// WebDownload returns the import request for a URL.
func WebDownload(url string) string {
	return fmt.Sprintf(`{"method": {"name": "web-download", "uri": %q}}`, url)
}
