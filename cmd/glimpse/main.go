// Command glimpse is an OpenStack Image service with a shared cache. It serves the Image
// API, caches verified image data in memory and on disk, and uses the image stores and the
// database of an existing Glance.
package main

import "glimpse/cmd/glimpse/commands"

// defaultConfig is empty unless the build of the packages sets it.
var defaultConfig string

func main() { commands.Main(commands.Build{Version: version, DefaultConfig: defaultConfig}) }
