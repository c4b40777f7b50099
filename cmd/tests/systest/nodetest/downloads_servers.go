//go:build servers

package nodetest

// StockDownloads downloads an image as Nova does, and with openstacksdk. Both clients check its hash.
const StockDownloads = `
import os, sys, glanceclient, openstack
endpoint, image, folder = sys.argv[1:]
cloud = openstack.connect(image_endpoint_override=endpoint)
with open(os.path.join(folder, "glanceclient"), "wb") as f:
    for piece in glanceclient.Client("2", session=cloud.session, endpoint_override=endpoint).images.data(image):
        f.write(piece)
cloud.image.download_image(image, output=os.path.join(folder, "openstacksdk"))
`
