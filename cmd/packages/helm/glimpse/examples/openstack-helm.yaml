# Nodes for a cloud of OpenStack-Helm, in the namespace of its Glance. They read its configuration.
glanceSecret: glance-etc
glanceSources: [] # if Glance has `connection: null`: its pod.etcSources.glance_api, such as [{secret: {name: glance-db-conn}}]
pod:
  securityContext: {runAsUser: 42424, runAsGroup: 42424, fsGroup: 42424} # the user of Glance
extraVolumes:
  # If Glance has `storage: pvc`: {name: images, persistentVolumeClaim: {claimName: glance-images}}. The claim must be ReadWriteMany.
  - {name: images, emptyDir: {}}
extraVolumeMounts:
  - {name: images, mountPath: /var/lib/glance/images}
