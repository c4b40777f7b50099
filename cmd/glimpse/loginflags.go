package main

import "glimpse/cmd/glimpse/client/imageapi"

// loginFlags select a cloud and its Image API, as the same flags of the command openstack do.
type loginFlags struct {
	OSCloud      string `name:"os-cloud" placeholder:"NAME" suggest:"clouds" help:"Cloud in clouds.yaml (default: the OS_* variables)."`
	OSRegionName string `name:"os-region-name" placeholder:"NAME" help:"Region in Keystone's catalog (default: that of the login)."`
	OSInterface  string `name:"os-interface" placeholder:"NAME" help:"Interface in Keystone's catalog: public, internal or admin (default: that of the login)."`
	Endpoint     string `placeholder:"URL" help:"URL of the Image API (default: OS_IMAGE_ENDPOINT, then Keystone's catalog)."`
}

func (f loginFlags) login() imageapi.Login {
	return imageapi.Login{Cloud: f.OSCloud, Region: f.OSRegionName, Interface: f.OSInterface, Endpoint: f.Endpoint}
}
