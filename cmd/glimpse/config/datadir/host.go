package datadir

import (
	"os"
	"strings"
)

// deploymentVariable is the same in all pods of one release of the chart, and different in every other release.
const deploymentVariable = "POD_RELEASE"

// IsInContainer knows the marks of Kubernetes, Docker and Podman.
func IsInContainer() bool {
	exists := func(mark string) bool { _, err := os.Stat(mark); return err == nil }
	return os.Getenv("KUBERNETES_SERVICE_HOST") != "" || exists("/.dockerenv") || exists("/run/.containerenv")
}

// HostID returns what a copy of the data folder does not take along: the id of the deployment or of the machine.
// Other containers have none, because each new container would look like a clone.
func HostID() (id string, isDeployment bool) {
	return findHostID(os.Getenv(deploymentVariable), IsInContainer(), "/etc/machine-id")
}

func findHostID(deployment string, inContainer bool, machineFile string) (id string, isDeployment bool) {
	//mutate:replace TestOnlyMachinesAndDeploymentsHaveAHostID || inContainer =>
	if deployment != "" || inContainer {
		return deployment, deployment != ""
	}
	text, _ := os.ReadFile(machineFile) // some systems have none
	return strings.TrimSpace(string(text)), false
}
