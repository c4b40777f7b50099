// Package helm contains the tests of the Helm chart in the folder glimpse. They render the chart with Helm, and read glimpse.yaml as a
// node does. Then they install, upgrade, scale and restart it on a real Kubernetes.
package helm
