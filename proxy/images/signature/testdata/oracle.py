# Makes certificates, signs data with them, and prints as JSON what cursive, the library of
# Glance and Nova, says about each signature.
import base64
import datetime
import json
import subprocess
import sys

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import dsa, ec, padding, rsa
from cursive import signature_utils as cursive

DATA = b'the bytes of an image' * 1000
PEM, DER = serialization.Encoding.PEM, serialization.Encoding.DER
METHODS = {'SHA-224': hashes.SHA224(), 'SHA-256': hashes.SHA256(), 'SHA-384': hashes.SHA384(), 'SHA-512': hashes.SHA512()}
LONGEST, ANOTHER = padding.PSS.MAX_LENGTH, 20

keys = {
    'rsa': rsa.generate_private_key(65537, 2048),
    'rsa-odd': rsa.generate_private_key(65537, 2049),  # its longest salt is special
    'dsa': dsa.generate_private_key(1024),
    'p256': ec.generate_private_key(ec.SECP256R1()),
    'p384': ec.generate_private_key(ec.SECP384R1()),
    'p521': ec.generate_private_key(ec.SECP521R1()),
}


def certificate(key):
    name = x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, 'signer')])
    long_ago = datetime.datetime(2001, 1, 1)  # expired, which cursive does not check
    return x509.CertificateBuilder(name, name, key.public_key(), 1, long_ago, long_ago).sign(key, hashes.SHA256())


def sign(key, data, method, salt=LONGEST):
    if isinstance(key, rsa.RSAPrivateKey):
        return key.sign(data, padding.PSS(padding.MGF1(method), salt), method)
    if isinstance(key, ec.EllipticCurvePrivateKey):
        return key.sign(data, ec.ECDSA(method))
    return key.sign(data, method)


certificates = {name: certificate(key) for name, key in keys.items()}
# A key that is limited to RSA-PSS has another identifier in the certificate.
both = subprocess.run(['openssl', 'req', '-x509', '-newkey', 'rsa-pss', '-nodes', '-subj', '/CN=signer', '-keyout', '-'],
                      check=True, capture_output=True).stdout
keys['rsa-pss'] = serialization.load_pem_private_key(both, None)
certificates['rsa-pss'] = x509.load_pem_x509_certificate(both[both.index(b'-----BEGIN CERT'):])
cases = []


def case(name, key, key_type, method, signature):
    cursive.get_certificate = lambda context, uuid: certificates[key]
    error = ''
    try:
        verifier = cursive.get_verifier(None, 'uuid', method, signature, key_type)
        verifier.update(DATA)
        verifier.verify()
    except Exception as e:
        error = repr(e)
    cases.append({
        'Name': name, 'Certificate': base64.b64encode(certificates[key].public_bytes(DER if key == 'dsa' else PEM)).decode(),
        'KeyType': key_type, 'HashMethod': method, 'Signature': signature, 'Error': error})


def encoded(*args):
    return base64.b64encode(sign(*args)).decode()


types = {'rsa': 'RSA-PSS', 'rsa-pss': 'RSA-PSS', 'rsa-odd': 'RSA-PSS', 'dsa': 'DSA', 'p256': 'ECC_SECP384R1', 'p384': 'ECC_SECP384R1', 'p521': 'ECC_SECP521R1'}
for key, key_type in types.items():
    for name, method in METHODS.items():
        case(f'{key} {name}', key, key_type, name, encoded(keys[key], DATA, method))
    sha256 = METHODS['SHA-256']
    good = encoded(keys[key], DATA, sha256)
    case(f'{key} other data', key, key_type, 'SHA-256', encoded(keys[key], DATA + b'.', sha256))
    case(f'{key} other hash', key, key_type, 'SHA-512', good)
    case(f'{key} other type', key, 'DSA' if key != 'dsa' else 'RSA-PSS', 'SHA-256', good)
    case(f'{key} other curve', key, 'ECC_SECP521R1', 'SHA-256', good)
    case(f'{key} binary curve', key, 'ECC_SECT571K1', 'SHA-256', good)
    case(f'{key} in lines', key, key_type, 'SHA-256', '\n'.join(good[i:i + 64] for i in range(0, len(good), 64)) + '\n')
    case(f'{key} cut short', key, key_type, 'SHA-256', good[:-5])
case('other salt', 'rsa', 'RSA-PSS', 'SHA-256', encoded(keys['rsa'], DATA, METHODS['SHA-256'], ANOTHER))
case('PKCS #1', 'rsa', 'RSA-PSS', 'SHA-256', base64.b64encode(keys['rsa'].sign(DATA, padding.PKCS1v15(), METHODS['SHA-256'])).decode())
good = encoded(keys['rsa'], DATA, METHODS['SHA-256'])
case('MD5', 'rsa', 'RSA-PSS', 'MD5', good)
case('unknown type', 'rsa', 'RSA', 'SHA-256', good)
case('empty', 'rsa', 'RSA-PSS', 'SHA-256', '')
json.dump({'Data': base64.b64encode(DATA).decode(), 'Cases': cases}, sys.stdout)
