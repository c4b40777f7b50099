"""Answer requests with the CORS middleware of oslo.middleware.

Input: a JSON object with the options of the section [cors], and a list of requests. Output: a
JSON list with the status code and the CORS headers of each answer.
"""
import json
import sys

from oslo_config import cfg
from oslo_middleware import cors
import webob
import webob.dec

given = json.load(sys.stdin)
conf = cfg.ConfigOpts()
conf([], default_config_files=[])
conf.register_opts(cors.CORS_OPTS, "cors")
for name, value in given["options"].items():
    conf.set_override(name, value, group="cors")


@webob.dec.wsgify
def application(request):
    return webob.Response(status=404 if request.path == "/v2/nothing" else 200)


middleware = cors.CORS(application, conf)
answers = []
for r in given["requests"]:
    response = webob.Request.blank(r["path"], method=r["method"], headers=r["headers"]).get_response(middleware)
    headers = {k: v for k, v in response.headers.items() if k.startswith("Access-Control-")}
    answers.append({"code": response.status_code, "headers": headers})
json.dump(answers, sys.stdout)
