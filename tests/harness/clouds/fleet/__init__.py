"""
``deploy/aws`` applied to moto, with machines that boot from the user data it made.

.. code-block:: text

   OpenTofu ---> Account <--- HTTPS, with the role's rights ---.
                    |                                          |
                  Group --- launches and terminates ---> Instance (10.77.0.10 and up)
                    |                                          |
   a writer ---> Balancer -------------------------------------'

Security groups, volumes and zones have no effect here, and no alarm is evaluated.
"""
