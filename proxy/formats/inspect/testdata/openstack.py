# Prints what OpenStack's format inspector says about each file of a folder: name,
# format, failed safety checks and size of the disk, separated by tabs. The first line
# is "oslo.utils" or, where it is too old to have an inspector, "glance": Glance 25 had
# one of its own, which can be asked about qcow2 only.
import logging
import os
import sys

logging.disable(logging.CRITICAL)
try:
    from oslo_utils.imageutils import format_inspector
except ImportError:
    from glance.common import format_inspector


def inspect(path):
    with open(path, 'rb') as source:
        wrapper = format_inspector.InspectWrapper(source)
        while wrapper.read(65536):
            pass
        wrapper.close()
    found = {str(i): i for i in wrapper.formats}
    if found.keys() == {'iso', 'gpt'}:  # as Glance and Nova do
        del found['gpt']
    if len(found) > 1:
        return '+'.join(sorted(found)), 'ambiguous', '-'
    (name, inspector), = found.items()
    failed = '-'
    try:
        inspector.safety_check()
    except format_inspector.SafetyCheckFailed as e:
        failed = ','.join(sorted(e.failures))
    except format_inspector.ImageFormatError:
        failed = 'incomplete'
    try:
        size = inspector.virtual_size
    except Exception:  # the file is cut short or has no data
        size = 0
    return name, failed, size or '-'


def inspect_qcow2(path):
    inspector = format_inspector.detect_file_format(path)
    if str(inspector) == 'qcow2':
        return 'qcow2', '-' if inspector.safety_check() else 'unsafe', inspector.virtual_size
    return 'other', '-', '-'


current = hasattr(format_inspector, 'InspectWrapper')
print('oslo.utils' if current else 'glance')
for name in sorted(os.listdir(sys.argv[1])):
    path = os.path.join(sys.argv[1], name)
    print(name, *(inspect if current else inspect_qcow2)(path), sep='\t')
