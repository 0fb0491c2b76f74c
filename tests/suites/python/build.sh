# Installs the clients for BUILD/bin/python.
need python3
python3 -c 'import venv, ensurepip' 2>/dev/null || need python3-venv
environment() { python3 -m venv . && bin/pip install -q -r "$DIR/requirements.txt"; }
build python environment "$(cksum <"$DIR/requirements.txt")"
