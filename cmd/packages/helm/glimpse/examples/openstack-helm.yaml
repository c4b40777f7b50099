# Nodes for a cloud of OpenStack-Helm, in the namespace of its Glance. They read its configuration.
glanceSecret: glance-etc
glanceSources: [] # if Glance has `connection: null`: its pod.etcSources.glance_api, such as [{secret: {name: glance-db-conn}}]
# If Glance has an nginx for TLS: its Secret, and the targetPort of the Service glance-api.
# tls: {secret: glance-tls-api, port: 443}
pod:
  securityContext: {runAsUser: 42424, runAsGroup: 42424, fsGroup: 42424} # the user of Glance
extraVolumes:
  # If Glance has `storage: pvc`: {name: images, persistentVolumeClaim: {claimName: glance-images}}. The claim must be ReadWriteMany.
  - {name: images, emptyDir: {}} # takes no uploads
  # If Glance has secrets.tls.ca, add this volume and its mount below:
  # - {name: keystone-ca, secret: {secretName: openstack-helm-ca}}
extraVolumeMounts:
  - {name: images, mountPath: /var/lib/glance/images}
  # - {name: keystone-ca, mountPath: /etc/ssl/certs/openstack-helm.crt, subPath: ca.crt}
