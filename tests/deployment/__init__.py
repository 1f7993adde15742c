"""The Helm chart and the example's workloads on a real Kubernetes, and the Debian package under real systemd.

No set has these tests: they run only if the command line names this directory.

``install``        a script that installs the programs
``kubernetes``     the control plane, three nodes, and a machine outside
``scenes``         what an operator does with the chart, and what must then hold
``changes``        scenes in which the servers change while programs write
``updates``        an update while one server is down, with and without the update policy
``playing``        plays scenes in order; ``test_chart`` has those of the chart
``test_workloads`` the scenes of ``examples/kubernetes``, under the requests of ``traffic``
``machines``       fresh Debian systems, which the script ``boot`` starts
``test_package``   the files of a release, and the package from installation to purge
"""
