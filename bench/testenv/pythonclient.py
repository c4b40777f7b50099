"""Runs the command lines of Python clients without starting Python for each of them.

Starting a client takes a second of CPU time, mostly for imports. This process imports
the client once and forks for each command. It reads one request per line from standard
input: a folder that holds request.json, and that receives stdout, stderr and code.
"""
import contextlib
import gc
import importlib
import io
import json
import os
import signal
import sys
import tempfile

program = sys.argv[1]
home = tempfile.TemporaryDirectory()
os.environ["HOME"] = home.name  # the import of glanceclient reads schemas that it has cached there
main = importlib.import_module(program + "client.shell").main
if program != "swift":
    for module in ["openstack.image.v2._proxy", "openstackclient.image.client", "keystoneauth1.identity.generic", "glanceclient.v2.client", "glanceclient.v2.shell"]:
        with contextlib.suppress(ImportError):
            importlib.import_module(module)
# Printing a help text loads the plugins. swift has kept the list sys.argv, so only its content changes.
sys.argv[:] = ["/usr/bin/" + program] + {"openstack": ["image", "list", "--help"], "glance": ["help"], "swift": ["--help"]}[program]
with contextlib.redirect_stdout(io.StringIO()), contextlib.suppress(SystemExit):
    main()
home.cleanup()
gc.freeze()  # otherwise the garbage collector of each child would visit, and so copy, all imported objects

signal.signal(signal.SIGCHLD, signal.SIG_IGN)  # the kernel removes ended children
for line in sys.stdin:
    folder = line.strip()
    if os.fork():
        continue
    signal.signal(signal.SIGCHLD, signal.SIG_DFL)
    child = os.fork()
    if child:
        code = os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])
        with open(folder + "/code.new", "w") as f:
            f.write(str(code))
        os.rename(folder + "/code.new", folder + "/code")
        os._exit(0)
    with open(folder + "/request.json") as f:
        request = json.load(f)
    for number, name in ((0, os.devnull), (1, folder + "/stdout"), (2, folder + "/stderr")):
        os.dup2(os.open(name, os.O_RDWR | os.O_CREAT, 0o600), number)
    os.environ.clear()
    os.environ.update(request["env"])
    os.chdir(request["dir"])
    sys.argv[:] = ["/usr/bin/" + program] + request["args"]
    sys.exit(main())
