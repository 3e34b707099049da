"""One end of the plain TCP transfer: `receive IP`, or `send IP BYTES`."""

import socket
import sys

PORT = 5001

if __name__ == "__main__":
    address = (sys.argv[2], PORT)
    if sys.argv[1] == "send":
        with socket.create_connection(address) as connection:
            connection.sendall(bytes(int(sys.argv[3])))
    else:
        with socket.create_server(address) as server:
            print("listening", flush=True)
            connection, _ = server.accept()
            while connection.recv(65536):
                pass
